// The user's preferences, kept in the browser. Nothing is stored until one is changed.
import { Store } from './store';

/** The allowed values of each setting. The first is the default. */
const CHOICES = {
  language: ['auto', 'en', 'ko'],
  theme: ['system', 'light', 'dark'],
  zone: ['local', 'utc'],
  /** Seconds between refreshes. */
  refresh: ['5', '1', '30', 'off'],
  shortcuts: ['on', 'off'],
} as const;

export type Settings = { [Name in keyof typeof CHOICES]: (typeof CHOICES)[Name][number] };

function stored(name: string): string | null {
  try {
    return localStorage.getItem(`ottla.${name}`);
  } catch {
    return null;
  }
}

export const settings = new Store(
  Object.fromEntries(
    Object.entries(CHOICES).map(([name, choices]) => [name, choices.find((it) => it === stored(name)) ?? choices[0]]),
  ) as Settings,
);

export function setSetting<Name extends keyof Settings>(name: Name, value: Settings[Name]) {
  try {
    localStorage.setItem(`ottla.${name}`, value);
  } catch {
    // The browser blocks storage, so the setting lasts until the page is reloaded.
  }
  settings.set({ ...settings.value, [name]: value });
}

/** Whether the dark theme is shown, by choice or because the system uses it. */
export const isDark = new Store(false);

const systemDark = matchMedia('(prefers-color-scheme: dark)');

function applyTheme() {
  const { theme } = settings.value;
  const dark = theme === 'system' ? systemDark.matches : theme === 'dark';
  document.documentElement.dataset.theme = dark ? 'dark' : 'light';
  isDark.set(dark);
}

systemDark.addEventListener('change', applyTheme);
settings.subscribe(applyTheme);
applyTheme();
