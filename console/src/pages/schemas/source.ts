// Lays out the text of a schema, and compares two of them.

const LINE_WIDTH = 90;
const MAX_DEPTH = 64;
/** Comparing takes time and memory for each pair of lines. Beyond this, all differing lines count as changed. */
const MAX_LINE_PAIRS = 4_000_000;

/** Indents JSON, keeping short objects on one line and every number as it is. Other text is returned unchanged. */
export function layOut(text: string): string {
  const tokens = text.match(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]]|[^\s"{}[\],:]+/g) ?? [];
  let at = 0;
  const value = (depth: number): string => {
    const first = tokens[at++] ?? '';
    if (first !== '{' && first !== '[') return first;
    if (depth > MAX_DEPTH) throw new RangeError('too deep to indent');
    const last = first === '{' ? '}' : ']';
    const items: string[] = [];
    while (at < tokens.length && tokens[at] !== last)
      items.push((first === '{' ? `${tokens[at++]}: ` : '') + value(depth + 1));
    at++;
    const line = first + items.join(', ') + last;
    const indent = '  '.repeat(depth);
    // One field per line, however short, so that a new field is one changed line.
    const isList = depth === 0 || items.some((item) => item.endsWith('}') && first === '[');
    if (items.length === 0 || (!isList && !line.includes('\n') && indent.length + line.length <= LINE_WIDTH))
      return line;
    return `${first}\n${items.map((item) => `${indent}  ${item}`).join(',\n')}\n${indent}${last}`;
  };
  try {
    JSON.parse(text);
    return value(0);
  } catch {
    return text;
  }
}

export interface DiffLine {
  kind: 'same' | 'added' | 'removed';
  text: string;
}

/** Compares by lines. A final comma is ignored, because it only says that another item follows. */
export function diff(before: string, after: string): DiffLine[] {
  const [old, now] = [before.trimEnd().split('\n'), after.trimEnd().split('\n')];
  const [a, b] = [old.map(withoutComma), now.map(withoutComma)];
  // `common[i * width + j]` is the length of the longest common subsequence of `a` from i and `b` from j.
  const width = b.length + 1;
  const common = new Uint16Array(a.length * b.length <= MAX_LINE_PAIRS ? (a.length + 1) * width : 0);
  const length = (i: number, j: number) => common[i * width + j] ?? 0;
  for (let i = common.length ? a.length - 1 : -1; i >= 0; i--)
    for (let j = b.length - 1; j >= 0; j--)
      common[i * width + j] = a[i] === b[j] ? length(i + 1, j + 1) + 1 : Math.max(length(i + 1, j), length(i, j + 1));
  const lines: DiffLine[] = [];
  for (let i = 0, j = 0; i < a.length || j < b.length; ) {
    if (a[i] === b[j]) {
      lines.push({ kind: 'same', text: now[j++] ?? '' });
      i++;
    } else if (j === b.length || (i < a.length && length(i + 1, j) >= length(i, j + 1)))
      lines.push({ kind: 'removed', text: old[i++] ?? '' });
    else lines.push({ kind: 'added', text: now[j++] ?? '' });
  }
  return lines;
}

const withoutComma = (line: string) => line.replace(/,$/, '');
