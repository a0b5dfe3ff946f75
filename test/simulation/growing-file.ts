/** Checks a file that clients only append to: each piece is in it once and as a whole, in an order that fits what clients saw. */

import { sha256 } from './file-client.js';
import { BrokenPromise } from './promise.js';

/** An appended piece, as its client knows it. */
interface Piece {
  readonly text: string;
  readonly calledAt: number;
  /** When the answer came, and the length and hash of the file then; null while there is no answer. */
  answer: { readonly at: number; readonly size: number; readonly sha256: string } | null;
  isRefused: boolean;
}

/** What a client read of the file. */
interface Look {
  readonly bytes: number;
  readonly hash: string;
  readonly calledAt: number;
  readonly returnedAt: number;
}

export class GrowingFile {
  readonly #pieces: Piece[] = [];
  readonly #looks: Look[] = [];
  /** The longest content that any client has read. */
  #all: Buffer = Buffer.alloc(0);

  /** A client appends a piece. The returned functions take the answer, or the news that there will never be one. */
  append(bytes: number, calledAt: number) {
    const text = `${this.#pieces.length}`.padEnd(bytes - 1, '.');
    const piece: Piece = { text: `${text}\n`, calledAt, answer: null, isRefused: false };
    this.#pieces.push(piece);
    return {
      data: Buffer.from(piece.text),
      done: (at: number, { size, sha256 }: { readonly size: number; readonly sha256: string }) => {
        piece.answer = { at, size, sha256 };
      },
      refused: () => {
        piece.isRefused = true;
      },
    };
  }

  seen(data: Buffer, calledAt: number, returnedAt: number): void {
    this.#looks.push({ bytes: data.length, hash: hashOf(data), calledAt, returnedAt });
    if (data.length > this.#all.length) this.#all = data;
  }

  /** @throws BrokenPromise */
  check(): void {
    const ends = this.#endsIn(this.#all);
    const inOrder = [...ends].sort(([, a], [, b]) => a - b).map(([piece]) => piece);
    // A piece must not come before one whose append was answered before this one was called.
    let earliest = Number.POSITIVE_INFINITY;
    for (const piece of inOrder.reverse()) {
      if (piece.calledAt > earliest)
        throw new BrokenPromise(`${name(piece)} precedes a piece whose append had completed earlier`);
      earliest = Math.min(earliest, piece.answer?.at ?? Number.POSITIVE_INFINITY);
    }
    for (const look of this.#looks) this.#checkLook(look, ends);
  }

  /** Where each piece in the file ends. */
  #endsIn(all: Buffer): Map<Piece, number> {
    const ends = new Map<Piece, number>();
    for (let at = 0; at < all.length; ) {
      const piece = this.#pieces[Number.parseInt(all.toString('latin1', at, at + 10), 10)];
      if (piece === undefined || !all.subarray(at, at + piece.text.length).equals(Buffer.from(piece.text)))
        throw new BrokenPromise(`the file contains data at offset ${at} that no client appended`);
      if (ends.has(piece) || piece.isRefused)
        throw new BrokenPromise(
          `${name(piece)} was ${piece.isRefused ? 'rejected, but is in the file' : 'appended twice'}`,
        );
      at += piece.text.length;
      ends.set(piece, at);
    }
    for (const piece of this.#pieces) {
      const { answer } = piece;
      if (answer === null) continue;
      const end = ends.get(piece);
      if (end !== answer.size)
        throw new BrokenPromise(`${name(piece)} was reported to end at offset ${answer.size}, but ends at ${end}`);
      if (hashOf(all.subarray(0, end)) !== answer.sha256)
        throw new BrokenPromise(`the hash that was reported for ${name(piece)} does not match the file`);
    }
    return ends;
  }

  #checkLook({ bytes, hash, calledAt, returnedAt }: Look, ends: ReadonlyMap<Piece, number>): void {
    if (hashOf(this.#all.subarray(0, bytes)) !== hash)
      throw new BrokenPromise('a read of the append-only file is not a prefix of its final content');
    for (const [piece, end] of ends) {
      if (end > bytes && piece.answer !== null && piece.answer.at < calledAt)
        throw new BrokenPromise(`${name(piece)} is missing from a read that began after its append had completed`);
      if (end <= bytes && piece.calledAt > returnedAt)
        throw new BrokenPromise(`${name(piece)} was read before its append began`);
    }
  }
}

function hashOf(data: Buffer): string {
  return sha256(data).toString('hex');
}

function name({ text }: Piece): string {
  return `piece ${Number.parseInt(text, 10)}`;
}
