/** Finds texts in stored bytes of unknown format, in any letter case, and also where JSON or a URL escapes them. */
import { isAscii } from 'node:buffer';
import { encodeValue } from '../../protocol/encoding/user-value.js';

/** The bytes that are searched between two pauses. */
const WINDOW_BYTES = 128 << 10;
/** What searching a value costs in addition to its bytes. */
const VALUE_OVERHEAD_BYTES = 256;
/** The longest form of one code unit: a letter with three combining marks, each percent-encoded. */
const BYTES_PER_UNIT_MAX = 32;
/** A smaller integer is stored in at most 3 bytes, which most data contains by chance. */
const INTEGER_MIN = 65_536;

/** Backslashes are dropped, so that JSON inside a JSON string reads like plain JSON. */
const ESCAPE = /\\+(?:u([\da-f]{4}))?|((?:%[\da-f]{2})+)/g;

/** Normalization sorts each run of combining marks in quadratic time. No language has a run of this length. */
const LONG_MARK_RUN = /(\p{M}{30})\p{M}+/gu;

export class TextMatcher {
  /** A text can span this many bytes, so consecutive pieces of a value must be searched with that overlap. */
  readonly #overlap: number;
  /** Latin-1 decodes several times faster, and is exact if all texts are ASCII. */
  readonly #encoding: 'latin1' | 'utf8';
  readonly #foldedForms: readonly string[];
  readonly #binaryForms: readonly Buffer[];
  #bytesSincePause = 0;

  constructor(texts: readonly string[]) {
    this.#overlap = BYTES_PER_UNIT_MAX * Math.max(...texts.map(({ length }) => length));
    this.#encoding = texts.every((text) => isAscii(Buffer.from(text))) ? 'latin1' : 'utf8';
    const forms = texts
      .flatMap((text) => [text, text.replaceAll(' ', '+'), JSON.stringify(text).slice(1, -1)])
      .map((form) => this.#fold(form))
      .flatMap((form) => [form, this.#unescape(form)]);
    this.#foldedForms = [...new Set(forms)].filter((form) => form !== '');
    this.#binaryForms = texts.flatMap(listBinaryForms);
  }

  /** Returns true if `bytes` contains a text. Yields whenever the caller should let other work run. */
  *search(bytes: Buffer): Generator<undefined, boolean> {
    for (let start = 0; start < bytes.length; start += WINDOW_BYTES) {
      const window = bytes.subarray(start, start + WINDOW_BYTES + this.#overlap);
      this.#bytesSincePause += window.length + VALUE_OVERHEAD_BYTES;
      if (this.#bytesSincePause >= WINDOW_BYTES) {
        this.#bytesSincePause = 0;
        yield;
      }
      if (this.#isIn(window)) return true;
    }
    return false;
  }

  /** Returns a function like `search` for the consecutive pieces of one value. */
  createPieceSearch(): (piece: Buffer) => Generator<undefined, boolean> {
    let bytes = Buffer.alloc(0);
    return (piece) => {
      bytes = Buffer.concat([bytes.subarray(-this.#overlap), piece]);
      return this.search(bytes);
    };
  }

  #isIn(window: Buffer): boolean {
    const hasForm = (text: string) => this.#foldedForms.some((form) => text.includes(form));
    const folded = this.#fold(window.toString(this.#encoding));
    return (
      hasForm(folded) || hasForm(this.#unescape(folded)) || this.#binaryForms.some((form) => window.includes(form))
    );
  }

  #fold(text: string): string {
    if (this.#encoding === 'latin1') return text.toLowerCase();
    // The lower case of a sigma depends on its position in a word.
    return text.replace(LONG_MARK_RUN, '$1').normalize('NFD').toLowerCase().replaceAll('ς', 'σ');
  }

  #unescape(folded: string): string {
    const text = folded.replace(ESCAPE, (_, unit?: string, bytes?: string) => {
      if (bytes !== undefined) return Buffer.from(bytes.replaceAll('%', ''), 'hex').toString(this.#encoding);
      return unit === undefined ? '' : String.fromCharCode(Number.parseInt(unit, 16));
    });
    return text.length === folded.length ? folded : this.#fold(text);
  }
}

/** The text as spreadsheets export it, and as the client library stores it if it is an integer. */
function listBinaryForms(text: string): Buffer[] {
  const number = Number(text);
  const latin1 = Buffer.from(text, 'latin1');
  return [
    Buffer.from(text, 'utf16le'),
    ...(!isAscii(latin1) && latin1.toString('latin1') === text ? [latin1] : []),
    ...(Number.isSafeInteger(number) && number >= INTEGER_MIN && `${number}` === text ? [encodeValue(number)] : []),
  ];
}
