/** Checks that text is safe to display unchanged in terminals and logs, and escapes text that is not. */

/** True if `text` has no control or format characters, unpaired surrogates, or line or paragraph separators. */
export function isPrintable(text: string): boolean {
  return isPrintableAscii(text) || !/[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/u.test(text);
}

export function isPrintableAscii(text: string): boolean {
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code < 0x20 || code > 0x7e) return false;
  }
  return true;
}

/** Matches control characters, line separators, direction marks and lone surrogates, but not the emoji joiner. */
const HIDDEN_CHARACTERS = /(?!\u200d)[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu;

/** Escapes invisible and control characters as \uXXXX, so that the text is safe to print on any terminal. */
export function escapeHidden(text: string): string {
  return text.replace(HIDDEN_CHARACTERS, (hidden) => hidden.split('').map(escapeCodeUnit).join(''));
}

function escapeCodeUnit(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
}
