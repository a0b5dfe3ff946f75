/** Text that terminals and logs show as it is. */

/** True for text without control characters and others that nobody sees: formats, halves of characters, separators of lines. */
export function isPrintable(text: string): boolean {
  return isPrintableAscii(text) || !/[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/u.test(text);
}

/** True when it is of printable ASCII, as most are. */
export function isPrintableAscii(text: string): boolean {
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code < 0x20 || code > 0x7e) return false;
  }
  return true;
}
