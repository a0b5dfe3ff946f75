/** Checks that text is safe to display unchanged in terminals and logs. */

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
