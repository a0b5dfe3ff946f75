/**
 * Makes external text safe and measurable, so that it cannot move the cursor, or recolour, reorder or widen the screen.
 * Sequences whose width varies between terminals (joined emoji, variation selectors, flags) are split up.
 */

const TEXT_LENGTH_MAX = 65_536;
const COMBINING_MARKS_MAX = 4;

const ESC = '\u001b';
const BEL = '\u0007';
const STRING_TERMINATOR = '\u009c';

const PRINTABLE_ASCII = /^[\x20-\x7e]*$/;
/** Matches OSC, DCS, SOS, PM and APC strings, CSI sequences and other escapes, in 7-bit and 8-bit form. */
const ESCAPE_SEQUENCE = new RegExp(
  [
    `(?:${ESC}[\\]PX^_]|[\u0090\u0098\u009d-\u009f])[^${ESC}${BEL}${STRING_TERMINATOR}]*(?:${BEL}|${STRING_TERMINATOR}|${ESC}\\\\)?`,
    `(?:${ESC}\\[|\u009b)[0-?]*[ -/]*[@-~]?`,
    `${ESC}[ -/]*[0-~]?`,
  ].join('|'),
  'g',
);
const CONTROL_WHITESPACE = /[\t\n\v\f\r\u0085\u2028\u2029]+/g;
/** Control and format characters (including bidi overrides), selectors, fillers, enclosing marks and skin tones. */
const INVISIBLE = /[\p{Cc}\p{Cf}\p{Default_Ignorable_Code_Point}\p{Me}\p{Emoji_Modifier}]/gu;
/** Lone surrogates, private-use and unassigned code points, uncomposed jamo, and characters that join the next one. */
const UNKNOWN_WIDTH_CHARACTERS =
  /[\p{Cs}\p{Co}\p{Cn}\u1100-\u11ff\ua960-\ua97c\ud7b0-\ud7fb\u0d4e\u{111c2}\u{111c3}\u{1193f}\u{11941}\u{11a3a}\u{11a84}-\u{11a89}\u{11d46}\u{11f02}]/gu;
const REGIONAL_INDICATOR = /[\u{1f1e6}-\u{1f1ff}]/gu;
const EXCESS_MARKS = new RegExp(`(\\p{M}{${COMBINING_MARKS_MAX}})\\p{M}+`, 'gu');
const LEADING_MARKS = /^\p{Mn}+/u;

/** Returns the text on one line, without control sequences, and with a known width for every grapheme. */
export function sanitize(text: string): string {
  if (PRINTABLE_ASCII.test(text)) return text;
  return text
    .slice(0, TEXT_LENGTH_MAX)
    .replace(ESCAPE_SEQUENCE, '')
    .replace(CONTROL_WHITESPACE, ' ')
    .replace(INVISIBLE, '')
    .normalize('NFC')
    .replace(UNKNOWN_WIDTH_CHARACTERS, '\ufffd')
    .replace(REGIONAL_INDICATOR, (flag) => String.fromCharCode((flag.codePointAt(0) ?? 0) - 0x1f1e6 + 65))
    .replace(EXCESS_MARKS, '$1')
    .replace(LEADING_MARKS, '');
}
