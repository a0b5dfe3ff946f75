/** Finds secrets that were copied from a terminal that had wrapped them, and so are pasted as two lines. */

const SECRET_PATTERN = /@[\w.-]{1,253}\/([\w-]{43})/g;
/** The first characters of a secret's key are confidential. The rest is the hash of a public key. */
const CONFIDENTIAL_LENGTH = 22;
/** Enough of the end of a line to hold the first part of a secret. */
const TAIL_LENGTH = 300;
/** An error message can truncate the second line, so it is recognised by this many characters. */
const PREFIX_LENGTH = 10;

export class WrappedSecretDetector {
  #previousLine = '';
  readonly #continuationPrefixes = new Set<string>();

  /** Takes each typed line in order. Returns true if the line continues a secret that the previous line began. */
  add(line: string): boolean {
    const previous = this.#previousLine;
    this.#previousLine = line.trimEnd().slice(-TAIL_LENGTH);
    for (const { 0: match, 1: key = '', index } of (previous + line.trimStart().slice(0, TAIL_LENGTH)).matchAll(
      SECRET_PATTERN,
    )) {
      const offset = Math.max(0, previous.length - (index + match.length - key.length));
      if (index > previous.length || offset >= CONFIDENTIAL_LENGTH) continue;
      this.#continuationPrefixes.add(key.slice(offset, offset + PREFIX_LENGTH));
      return true;
    }
    return false;
  }

  /** Redacts the continuation lines that `add` has found. `redactSecrets` already recognises the first lines. */
  redact(text: string): string {
    if (this.#continuationPrefixes.size === 0) return text;
    return text.replace(new RegExp(`(?:${[...this.#continuationPrefixes].join('|')})[\\w-]*`, 'gi'), 'REDACTED');
  }
}
