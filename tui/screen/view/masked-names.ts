/** Masks the parts of names that look like session IDs, because anyone who sees such an ID can use its session. */

const VISIBLE_LENGTH = 4;
/** Whatever follows a label such as `sess:`, and any long word that can be Base64, hexadecimal or a UUID. */
const LABELLED_ID = /(?<=(?<![a-z])(?:sess|sessions?|sid|tokens?)\}?[:/=])[^\s"]{8,}/gi;
const LONG_WORD = /[\w+%-]{16,}/g;
const CHARACTER_CLASS_CHANGE = /[a-z](?=[A-Z])|[a-zA-Z](?=\d)|\d(?=[a-zA-Z])/g;
const RANDOM_CLASS_CHANGES_MIN = 4;

export function maskSessionIds(text: string): string {
  const mask = (id: string) => `${id.slice(0, VISIBLE_LENGTH)}***`;
  return text.replace(LABELLED_ID, mask).replace(LONG_WORD, (word) => (isRandom(word) ? mask(word) : word));
}

function isRandom(word: string): boolean {
  return (
    /[\da-f-]{32}|[a-z\d]{24}/i.test(word) ||
    (word.match(CHARACTER_CLASS_CHANGE)?.length ?? 0) >= RANDOM_CLASS_CHANGES_MIN
  );
}
