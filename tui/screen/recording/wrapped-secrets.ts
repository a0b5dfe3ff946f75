/** Finds secrets that were copied from a terminal that had wrapped them, and so are pasted as two lines. */

const SECRET_PATTERN = /@[\w.-]{1,253}\/([\w-]{43})/g;
/** The number of leading characters of a secret's key that are confidential. The rest is a public key's hash. */
const CONFIDENTIAL_PREFIX_LENGTH = 22;
/** The number of characters kept from the end of a line, enough for the first part of a wrapped secret. */
const LINE_TAIL_LENGTH = 300;
/** A wrapped secret's second line is matched by this many leading characters, as errors can truncate it. */
const CONTINUATION_PREFIX_LENGTH = 10;

export class WrappedSecretDetector {
  #previousLine = '';
  readonly #continuationPrefixes = new Set<string>();

  /** Takes each typed line in order. Returns true if the line continues a secret that the previous line began. */
  add(line: string): boolean {
    const previous = this.#previousLine;
    this.#previousLine = line.trimEnd().slice(-LINE_TAIL_LENGTH);
    for (const { 0: match, 1: key = '', index } of (previous + line.trimStart().slice(0, LINE_TAIL_LENGTH)).matchAll(
      SECRET_PATTERN,
    )) {
      const offset = Math.max(0, previous.length - (index + match.length - key.length));
      if (index > previous.length || offset >= CONFIDENTIAL_PREFIX_LENGTH) continue;
      this.#continuationPrefixes.add(key.slice(offset, offset + CONTINUATION_PREFIX_LENGTH));
      return true;
    }
    return false;
  }

  /** Redacts the second lines of the wrapped secrets found so far. `redactSecrets` handles their first lines. */
  redact(text: string): string {
    if (this.#continuationPrefixes.size === 0) return text;
    return text.replace(new RegExp(`(?:${[...this.#continuationPrefixes].join('|')})[\\w-]*`, 'gi'), 'REDACTED');
  }
}
