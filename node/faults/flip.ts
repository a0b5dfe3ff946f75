/** Flips one bit of a file, durably, as an ageing disk may do. */
import type { Done, File, Files } from '../world/world.js';

/** The byte before and after. */
export interface Flipped {
  readonly before: number;
  readonly after: number;
}

/** Flips bit 0 (the lowest) to 7 of the byte at `offset`. Fails when the file has no such byte. */
export function flipBit(files: Files, path: string, offset: number, bit: number, done: Done<Flipped>): void {
  files.open(path, {}, (openError, file) => {
    if (openError) return done(openError, NONE);
    flip(file, offset, bit, (error, flipped) => file.close((closeError) => done(error ?? closeError, flipped)));
  });
}

const NONE: Flipped = { before: 0, after: 0 };

function flip(file: File, offset: number, bit: number, done: Done<Flipped>): void {
  file.read(offset, 1, (readError, bytes) => {
    const [before] = readError ? [] : bytes;
    if (before === undefined) return done(readError ?? new Error('the offset is past the end of the file'), NONE);
    const after = before ^ (1 << bit);
    file.write(offset, Buffer.from([after]), (writeError) => {
      if (writeError) return done(writeError, NONE);
      file.sync((error) => done(error, { before, after }));
    });
  });
}
