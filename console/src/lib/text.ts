// English and Korean text. The language is fixed while the page is loaded.
import { settings } from './settings';

const preferred = navigator.languages.map((tag) => tag.split('-')[0]).find((tag) => tag === 'en' || tag === 'ko');

export const language: 'en' | 'ko' = settings.value.language === 'auto' ? (preferred ?? 'en') : settings.value.language;

/** Widens literal types, so that a translation needs the same entries and parameters but not the same words. */
type Translation<T> = T extends string
  ? string
  : T extends (...parameters: infer P) => infer R
    ? (...parameters: P) => R extends string ? string : R
    : { [Key in keyof T]: Translation<T[Key]> };

/** Returns the text in the user's language. */
export function defineText<T extends object>(en: T, ko: NoInfer<Translation<T>>): T {
  return language === 'ko' ? (ko as unknown as T) : en;
}

/** Words that many pages use. */
export const common = defineText(
  {
    actions: 'Actions',
    add: 'Add',
    all: 'All',
    back: 'Back',
    cancel: 'Cancel',
    close: 'Close',
    copy: 'Copy',
    create: 'Create',
    delete: 'Delete',
    details: 'Details',
    edit: 'Edit',
    filter: 'Filter',
    loading: 'Loading…',
    name: 'Name',
    no: 'No',
    noMatches: 'No matches',
    none: 'None',
    refresh: 'Refresh',
    remove: 'Remove',
    retry: 'Try again',
    save: 'Save',
    status: 'Status',
    unknown: 'Unknown',
    value: 'Value',
    yes: 'Yes',
  },
  {
    actions: '작업',
    add: '추가',
    all: '전체',
    back: '뒤로',
    cancel: '취소',
    close: '닫기',
    copy: '복사',
    create: '생성',
    delete: '삭제',
    details: '상세 정보',
    edit: '편집',
    filter: '필터',
    loading: '불러오는 중…',
    name: '이름',
    no: '아니요',
    noMatches: '일치하는 항목이 없습니다',
    none: '없음',
    refresh: '새로 고침',
    remove: '제거',
    retry: '다시 시도',
    save: '저장',
    status: '상태',
    unknown: '알 수 없음',
    value: '값',
    yes: '예',
  },
);

/** The options of a choice, from the label of each value. */
export const optionsOf = <T extends string>(labels: Record<T, string>) =>
  (Object.keys(labels) as T[]).map((value) => ({ value, label: labels[value] }));
