/** Decodes raw terminal input, which can be split at any byte, into key events. The caller handles timeouts. */
import { decodeSequence, type KeyEvent } from './key-event.js';

export const PASTE_BYTES_MAX = 1 << 20;
/** A longer control sequence is dropped as noise. */
const SEQUENCE_BYTES_MAX = 256;

/** On a slow link, the rest of a control sequence can follow this long after its ESC was reported as the Escape key. */
const LATE_SEQUENCE_MS = 1000;

const ESC = 0x1b;
const CR = 13;
const LF = 10;
const PASTE_END = Buffer.from('\u001b[201~');

interface DecodeStep {
  readonly consumed: number;
  readonly event: KeyEvent | null;
}

const INCOMPLETE_INPUT = 'wait';

/** The start of a key's control sequence, and a whole one, both without the ESC. */
const SEQUENCE_START = /^(?:O|\[\[?|\[[\d;:]+)$/;
const KEY_SEQUENCE = /^(?:O|\[\[|\[[\d;:]*)[A-Z~u]/;

export class TtyKeyReader {
  #buffered: Buffer = Buffer.alloc(0);
  #paste: { chunks: Buffer[]; bytes: number; isTruncated: boolean } | null = null;
  /** True if the last byte was a CR, so that an LF directly after it is skipped. */
  #isAfterCr = false;
  readonly #now: () => number;
  /** When `flush` reported a lone ESC as the Escape key, until the following bytes are known to be keys or not. */
  #escapeAt: number | null = null;

  /** `now` returns the time in ms. */
  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  /**
   * The kind of incomplete input, if any. The caller must `flush` if no more bytes arrive in time: soon for a
   * `sequence`, which can be a key by itself, and late for a `paste` or what can be the start of its marker. An
   * incomplete UTF-8 character is never a key, so it waits without a timeout.
   */
  get pending(): 'sequence' | 'paste' | null {
    if (this.#paste !== null) return 'paste';
    if (this.#buffered.length === incompleteCharacterLength(this.#buffered)) return null;
    const sequence = this.#buffered.toString('latin1', this.#escapeAt === null ? 1 : 0);
    return SEQUENCE_START.test(sequence) ? 'paste' : 'sequence';
  }

  push(chunk: Uint8Array): KeyEvent[] {
    if (this.#escapeAt !== null && this.#buffered.length === 0 && this.#now() - this.#escapeAt > LATE_SEQUENCE_MS)
      this.#escapeAt = null;
    this.#buffered = this.#buffered.length === 0 ? Buffer.from(chunk) : Buffer.concat([this.#buffered, chunk]);
    if (this.#escapeAt !== null) {
      const late = this.#buffered.toString('latin1', 0, SEQUENCE_BYTES_MAX);
      if (SEQUENCE_START.test(late) && late.length < SEQUENCE_BYTES_MAX) return [];
      this.#escapeAt = null;
      const [sequence] = KEY_SEQUENCE.exec(late) ?? [];
      if (sequence !== undefined && decodeSequence(sequence) !== null)
        this.#buffered = Buffer.concat([Buffer.of(ESC), this.#buffered]);
    }
    return this.#decodeBuffered(false);
  }

  /** Completes pending input after a timeout: a lone ESC is the Escape key, and an unterminated paste ends. */
  flush(): KeyEvent[] {
    const isLoneEscape = this.#paste === null && this.#buffered.length === 1 && this.#buffered[0] === ESC;
    this.#escapeAt = isLoneEscape ? this.#now() : null;
    if (this.#paste !== null) {
      // The rest of a character or of the end marker can still arrive, so its start is not part of the text.
      const pasted = Buffer.concat(this.#paste.chunks);
      const end = pasted.length - incompleteCharacterLength(pasted);
      this.#paste.chunks = [pasted.subarray(0, end)];
      const rest = Buffer.concat([pasted.subarray(end), this.#buffered]);
      this.#buffered = Buffer.concat([PASTE_END, rest]);
      return this.#decodeBuffered(false);
    }
    return this.#decodeBuffered(true);
  }

  #decodeBuffered(isFinal: boolean): KeyEvent[] {
    const events: KeyEvent[] = [];
    let at = 0;
    while (at < this.#buffered.length) {
      const byte = this.#buffered[at];
      const isLfOfCrlf = this.#isAfterCr && byte === LF;
      this.#isAfterCr = byte === CR && this.#paste === null;
      if (isLfOfCrlf) {
        at += 1;
        continue;
      }
      if (this.#paste) {
        const consumed = this.#readPaste(at, events);
        at += consumed;
        if (this.#paste) break;
        continue;
      }
      const step = readNextEvent(this.#buffered, at, isFinal);
      if (step === INCOMPLETE_INPUT) break;
      at += step.consumed;
      if (step.event === null) continue;
      if (step.event.kind === 'paste') this.#paste = { chunks: [], bytes: 0, isTruncated: false };
      else appendEvent(events, step.event);
    }
    this.#buffered = this.#buffered.subarray(at);
    return events;
  }

  /** Consumes pasted bytes, except a possible prefix of the end marker. Returns the number of bytes consumed. */
  #readPaste(at: number, events: KeyEvent[]): number {
    const paste = this.#paste;
    if (!paste) return 0;
    const end = this.#buffered.indexOf(PASTE_END, at);
    const stop = end === -1 ? this.#buffered.length - partialMarkerLength(this.#buffered, at) : end;
    const capacity = PASTE_BYTES_MAX - paste.bytes;
    const piece = this.#buffered.subarray(at, Math.min(stop, at + capacity));
    if (stop - at > capacity) paste.isTruncated = true;
    if (piece.length > 0) {
      paste.chunks.push(piece);
      paste.bytes += piece.length;
    }
    if (end === -1) return stop - at;
    const text = Buffer.concat(paste.chunks).toString('utf8').replace(/\r\n?/g, '\n');
    events.push({ kind: 'paste', text, isTruncated: paste.isTruncated });
    this.#paste = null;
    return end - at + PASTE_END.length;
  }
}

function partialMarkerLength(buffer: Buffer, from: number): number {
  for (let length = Math.min(PASTE_END.length - 1, buffer.length - from); length > 0; length--) {
    if (buffer.subarray(buffer.length - length).equals(PASTE_END.subarray(0, length))) return length;
  }
  return 0;
}

/** Returns the number of bytes at the end of `buffer` that start a UTF-8 character without completing it. */
function incompleteCharacterLength(buffer: Buffer): number {
  let length = 1;
  while (length < 4 && isContinuation(buffer.at(-length) ?? 0)) length++;
  return length < characterLength(buffer.at(-length) ?? 0) ? length : 0;
}

function characterLength(firstByte: number): number {
  return firstByte >= 0xf0 ? 4 : firstByte >= 0xe0 ? 3 : firstByte >= 0xc2 ? 2 : 1;
}

function appendEvent(events: KeyEvent[], event: KeyEvent): void {
  const last = events.at(-1);
  if (event.kind === 'text' && last?.kind === 'text') {
    events[events.length - 1] = { kind: 'text', text: last.text + event.text };
  } else {
    events.push(event);
  }
}

function readNextEvent(buffer: Buffer, at: number, isFinal: boolean): DecodeStep | typeof INCOMPLETE_INPUT {
  const byte = buffer[at] ?? 0;
  if (byte === ESC) return readEscape(buffer, at, isFinal);
  if (byte < 0x20 || byte === 0x7f) return readControl(buffer, at);
  return readText(buffer, at);
}

/** Control bytes with their own key names. Some terminals send ^H for Backspace and ^J for Enter. */
const CONTROL_KEYS: Readonly<Record<number, string>> = {
  0: 'ctrl+space',
  8: 'backspace',
  9: 'tab',
  10: 'enter',
  13: 'enter',
  28: 'ctrl+\\',
  29: 'ctrl+]',
  30: 'ctrl+^',
  31: 'ctrl+_',
  127: 'backspace',
};

function controlName(byte: number): string {
  return CONTROL_KEYS[byte] ?? `ctrl+${String.fromCharCode(byte + 0x60)}`;
}

function readControl(buffer: Buffer, at: number): DecodeStep {
  return { consumed: 1, event: { kind: 'key', name: controlName(buffer[at] ?? 0) } };
}

/** Reads a run of printable ASCII or one UTF-8 character. Invalid bytes become replacement characters. */
function readText(buffer: Buffer, at: number): DecodeStep | typeof INCOMPLETE_INPUT {
  const byte = buffer[at] ?? 0;
  if (byte < 0x80) {
    let end = at + 1;
    while (end < buffer.length && isPrintable(buffer[end] ?? 0)) end++;
    return { consumed: end - at, event: { kind: 'text', text: buffer.toString('latin1', at, end) } };
  }
  const length = characterLength(byte);
  let end = at + 1;
  while (end < at + length && end < buffer.length && isContinuation(buffer[end] ?? 0)) end++;
  if (end === buffer.length && end < at + length) return INCOMPLETE_INPUT;
  const text = buffer.toString('utf8', at, end);
  const isC1 = text >= '\u0080' && text <= '\u009f';
  return { consumed: end - at, event: isC1 ? null : { kind: 'text', text } };
}

function isPrintable(byte: number): boolean {
  return byte >= 0x20 && byte < 0x7f;
}

function isContinuation(byte: number): boolean {
  return (byte & 0xc0) === 0x80;
}

function readEscape(buffer: Buffer, at: number, isFinal: boolean): DecodeStep | typeof INCOMPLETE_INPUT {
  const next = buffer[at + 1];
  if (next === undefined) return isFinal ? { consumed: 1, event: { kind: 'key', name: 'escape' } } : INCOMPLETE_INPUT;
  const introducer = String.fromCharCode(next);
  let step: DecodeStep | typeof INCOMPLETE_INPUT = INCOMPLETE_INPUT;
  if (introducer === '[') step = readCsi(buffer, at);
  else if (introducer === 'O') step = readSs3(buffer, at);
  else if (']PX^_'.includes(introducer)) step = skipControlString(buffer, at);
  else return readAlt(buffer, at, isFinal);
  // If nothing follows the character after ESC, it starts no control sequence: the user typed Alt plus that key.
  if (step === INCOMPLETE_INPUT && isFinal) return { consumed: 2, event: { kind: 'key', name: `alt+${introducer}` } };
  return step;
}

/** ESC followed by another key means Alt plus that key. */
function readAlt(buffer: Buffer, at: number, isFinal: boolean): DecodeStep | typeof INCOMPLETE_INPUT {
  const step = readNextEvent(buffer, at + 1, isFinal);
  if (step === INCOMPLETE_INPUT) return isFinal ? { consumed: 1, event: { kind: 'key', name: 'escape' } } : step;
  const { event } = step;
  if (event === null || event.kind === 'paste') return { consumed: 1, event: { kind: 'key', name: 'escape' } };
  if (event.kind === 'key') return { consumed: step.consumed + 1, event: { kind: 'key', name: withAlt(event.name) } };
  const character = String.fromCodePoint(event.text.codePointAt(0) ?? 0);
  const name = character === ' ' ? 'alt+space' : `alt+${character}`;
  return { consumed: 1 + Buffer.byteLength(character), event: { kind: 'key', name } };
}

function withAlt(name: string): string {
  if (name.includes('alt+')) return name;
  return name.startsWith('ctrl+') ? `ctrl+alt+${name.slice(5)}` : `alt+${name}`;
}

/** Reads a CSI sequence: ESC [, parameters, intermediate bytes and a final byte. */
function readCsi(buffer: Buffer, at: number): DecodeStep | typeof INCOMPLETE_INPUT {
  // The Linux console sends ESC [ [ A for F1; old mouse reports are ESC [ M and three bytes.
  const first = buffer[at + 2];
  if (first === 0x5b) return buffer.length > at + 3 ? finishSequence(buffer, at, at + 3) : INCOMPLETE_INPUT;
  if (first === 0x4d) return buffer.length >= at + 6 ? { consumed: 6, event: null } : INCOMPLETE_INPUT;
  for (let end = at + 2; end < buffer.length; end++) {
    const byte = buffer[end] ?? 0;
    if (byte >= 0x40 && byte <= 0x7e) return finishSequence(buffer, at, end);
    if (byte < 0x20 || byte > 0x7e || end - at > SEQUENCE_BYTES_MAX) return { consumed: end - at, event: null };
  }
  return INCOMPLETE_INPUT;
}

function readSs3(buffer: Buffer, at: number): DecodeStep | typeof INCOMPLETE_INPUT {
  return buffer.length > at + 2 ? finishSequence(buffer, at, at + 2) : INCOMPLETE_INPUT;
}

function finishSequence(buffer: Buffer, at: number, end: number): DecodeStep {
  const sequence = buffer.toString('latin1', at + 1, end + 1);
  return { consumed: end + 1 - at, event: decodeSequence(sequence) };
}

/** Skips a response string from the terminal (OSC, DCS and so on) up to its terminator, BEL or ESC \. */
function skipControlString(buffer: Buffer, at: number): DecodeStep | typeof INCOMPLETE_INPUT {
  for (let end = at + 2; end < buffer.length; end++) {
    const byte = buffer[end] ?? 0;
    if (byte === 7) return { consumed: end + 1 - at, event: null };
    if (byte === ESC) {
      if (end + 1 === buffer.length) return INCOMPLETE_INPUT;
      return { consumed: buffer[end + 1] === 0x5c ? end + 2 - at : end - at, event: null };
    }
    if (end - at > SEQUENCE_BYTES_MAX) return { consumed: end - at, event: null };
  }
  return INCOMPLETE_INPUT;
}
