/** Defines key events, and maps terminal control sequences to them. */

export type KeyEvent =
  | { readonly kind: 'text'; readonly text: string }
  /** A named key: `enter`, `ctrl+a`, `alt+backspace`, `ctrl+left`, `f1`. */
  | { readonly kind: 'key'; readonly name: string }
  /** A whole bracketed paste, with `\n` line endings. It is truncated if it exceeds the size limit. */
  | { readonly kind: 'paste'; readonly text: string; readonly isTruncated: boolean };

const KEYS_BY_LETTER: Readonly<Record<string, string>> = {
  A: 'up',
  B: 'down',
  C: 'right',
  D: 'left',
  E: 'begin',
  F: 'end',
  H: 'home',
  P: 'f1',
  Q: 'f2',
  R: 'f3',
  S: 'f4',
};

const KEYS_BY_NUMBER: Readonly<Record<number, string>> = {
  1: 'home',
  2: 'insert',
  3: 'delete',
  4: 'end',
  5: 'pageup',
  6: 'pagedown',
  7: 'home',
  8: 'end',
  11: 'f1',
  12: 'f2',
  13: 'f3',
  14: 'f4',
  15: 'f5',
  17: 'f6',
  18: 'f7',
  19: 'f8',
  20: 'f9',
  21: 'f10',
  23: 'f11',
  24: 'f12',
};

/** The Linux console sends F1 to F5 as ESC [ [ and a letter. */
const LINUX_CONSOLE_KEYS: Readonly<Record<string, string>> = { A: 'f1', B: 'f2', C: 'f3', D: 'f4', E: 'f5' };

const KEYS_BY_CODE_POINT: Readonly<Record<number, string>> = {
  9: 'tab',
  13: 'enter',
  27: 'escape',
  32: 'space',
  127: 'backspace',
};

const PASTE_BEGIN_CODE = 200;

/**
 * Decodes a control sequence without its ESC: `[1;5C` is `ctrl+right`. Returns null for mouse reports, focus reports
 * and terminal responses. The start of a paste yields an empty paste event.
 */
export function decodeSequence(sequence: string): KeyEvent | null {
  const final = sequence.at(-1) ?? '';
  if (sequence.startsWith('O')) return keyEvent(final === 'M' ? 'enter' : KEYS_BY_LETTER[final], 0);
  if (sequence.startsWith('[[')) return keyEvent(LINUX_CONSOLE_KEYS[final], 0);
  const body = sequence.slice(1, -1);
  if (!/^[\d;:]*$/.test(body)) return null;
  const [first = 0, second = 1] = body.split(';').map((part) => Number.parseInt(part, 10) || 0);
  const modifiers = Math.max(0, second - 1);
  if (final === 'Z') return keyEvent('tab', SHIFT_BIT);
  if (final === 'u') return decodeCsiU(first, modifiers);
  if (final !== '~') return final === 'R' && body !== '' ? null : keyEvent(KEYS_BY_LETTER[final], modifiers);
  if (first === PASTE_BEGIN_CODE) return { kind: 'paste', text: '', isTruncated: false };
  return keyEvent(KEYS_BY_NUMBER[first], modifiers);
}

const SHIFT_BIT = 1;
const ALT_BIT = 2;
const CTRL_BIT = 4;

function keyEvent(name: string | undefined, modifiers: number): KeyEvent | null {
  if (name === undefined) return null;
  const prefix = `${modifiers & CTRL_BIT ? 'ctrl+' : ''}${modifiers & ALT_BIT ? 'alt+' : ''}${modifiers & SHIFT_BIT ? 'shift+' : ''}`;
  return { kind: 'key', name: prefix + name };
}

function decodeCsiU(code: number, modifiers: number): KeyEvent | null {
  const named = KEYS_BY_CODE_POINT[code];
  if (named !== undefined && (named !== 'space' || modifiers > SHIFT_BIT)) return keyEvent(named, modifiers);
  if (code < 0x20 || code > 0x10ffff || (code >= 0xd800 && code < 0xe000)) return null;
  const character = String.fromCodePoint(code);
  if (modifiers > SHIFT_BIT) return keyEvent(character, modifiers);
  return { kind: 'text', text: modifiers === SHIFT_BIT ? character.toUpperCase() : character };
}
