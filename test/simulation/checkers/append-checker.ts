/**
 * Checks an append-only file: it must contain each appended piece once and complete, in an order that is consistent
 * with what clients observed.
 */

import { sha256 } from '../scenarios/files/file-client.js';
import { InvariantViolation } from './invariant-violation.js';

/** The data and outcome of one append call. */
interface AppendedPiece {
  readonly text: string;
  readonly calledAt: number;
  /** Time of the append's response, with the file size and hash that it reported. Null until the response arrives. */
  response: { readonly at: number; readonly size: number; readonly sha256: string } | null;
  isRejected: boolean;
}

/** The result and timing of one read of the whole file. */
interface FileRead {
  readonly bytes: number;
  readonly hash: string;
  readonly calledAt: number;
  readonly returnedAt: number;
}

export class AppendChecker {
  readonly #appendedPieces: AppendedPiece[] = [];
  readonly #reads: FileRead[] = [];
  /** The longest content that any client has read. */
  #longestContent: Buffer = Buffer.alloc(0);

  /** Registers a new append. Returns its data, and callbacks that record its success or its rejection. */
  beginAppend(bytes: number, calledAt: number) {
    const text = `${this.#appendedPieces.length}`.padEnd(bytes - 1, '.');
    const piece: AppendedPiece = { text: `${text}\n`, calledAt, response: null, isRejected: false };
    this.#appendedPieces.push(piece);
    return {
      data: Buffer.from(piece.text),
      done: (at: number, { size, sha256 }: { readonly size: number; readonly sha256: string }) => {
        piece.response = { at, size, sha256 };
      },
      rejected: () => {
        piece.isRejected = true;
      },
    };
  }

  recordRead(data: Buffer, calledAt: number, returnedAt: number): void {
    this.#reads.push({ bytes: data.length, hash: hashOf(data), calledAt, returnedAt });
    if (data.length > this.#longestContent.length) this.#longestContent = data;
  }

  /** Checks the order of the appended pieces and all recorded reads. @throws InvariantViolation */
  check(): void {
    const ends = this.#findPieceEnds(this.#longestContent);
    const inOrder = [...ends].sort(([, a], [, b]) => a - b).map(([piece]) => piece);
    // A piece must not precede another piece whose append had completed before its own append began.
    let earliest = Number.POSITIVE_INFINITY;
    for (const piece of inOrder.reverse()) {
      if (piece.calledAt > earliest)
        throw new InvariantViolation(`${describePiece(piece)} precedes a piece whose append had completed earlier`);
      earliest = Math.min(earliest, piece.response?.at ?? Number.POSITIVE_INFINITY);
    }
    for (const read of this.#reads) this.#checkRead(read, ends);
  }

  /** Returns the end offset of each piece in the file, and checks it against the response of the append. */
  #findPieceEnds(content: Buffer): Map<AppendedPiece, number> {
    const ends = new Map<AppendedPiece, number>();
    for (let at = 0; at < content.length;) {
      const piece = this.#appendedPieces[Number.parseInt(content.toString('latin1', at, at + 10), 10)];
      if (piece === undefined || !content.subarray(at, at + piece.text.length).equals(Buffer.from(piece.text)))
        throw new InvariantViolation(`the file contains data at offset ${at} that no client appended`);
      if (ends.has(piece) || piece.isRejected)
        throw new InvariantViolation(
          `${describePiece(piece)} was ${piece.isRejected ? 'rejected, but is in the file' : 'appended twice'}`,
        );
      at += piece.text.length;
      ends.set(piece, at);
    }
    for (const piece of this.#appendedPieces) {
      const { response } = piece;
      if (response === null) continue;
      const end = ends.get(piece);
      if (end !== response.size)
        throw new InvariantViolation(
          `${describePiece(piece)} was reported to end at offset ${response.size}, but ends at ${end}`,
        );
      if (hashOf(content.subarray(0, end)) !== response.sha256)
        throw new InvariantViolation(`the hash that was reported for ${describePiece(piece)} does not match the file`);
    }
    return ends;
  }

  #checkRead({ bytes, hash, calledAt, returnedAt }: FileRead, ends: ReadonlyMap<AppendedPiece, number>): void {
    if (hashOf(this.#longestContent.subarray(0, bytes)) !== hash)
      throw new InvariantViolation('a read of the append-only file is not a prefix of its final content');
    for (const [piece, end] of ends) {
      if (end > bytes && piece.response !== null && piece.response.at < calledAt)
        throw new InvariantViolation(
          `${describePiece(piece)} is missing from a read that began after its append had completed`,
        );
      if (end <= bytes && piece.calledAt > returnedAt)
        throw new InvariantViolation(`${describePiece(piece)} was read before its append began`);
    }
  }
}

function hashOf(data: Buffer): string {
  return sha256(data).toString('hex');
}

function describePiece({ text }: AppendedPiece): string {
  return `piece ${Number.parseInt(text, 10)}`;
}
