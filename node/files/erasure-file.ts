/**
 * Records the last purge of a path that this node has erased, so that a restart does not repeat the work. The file
 * needs no checksum or sync, because any other value only causes another erasure.
 */
import type { FileSystem } from '../environment/environment.js';

const FILE_NAME = 'erased';
const TIME_BYTES = 8;

export class ErasureFile {
  readonly #files: FileSystem;
  readonly #path: string;

  constructor(files: FileSystem, directory: string) {
    this.#files = files;
    this.#path = `${directory}/${FILE_NAME}`;
  }

  /** `done` receives the cluster time of the purge, and is not called if the file is missing or unreadable. */
  load(done: (erasedAt: number) => void): void {
    this.#files.open(this.#path, {}, (openError, file) => {
      if (openError) return;
      file.read(0, TIME_BYTES, (error, data) =>
        file.close(() => {
          if (error === null && data.length === TIME_BYTES) done(data.readDoubleBE());
        }),
      );
    });
  }

  save(erasedAt: number): void {
    const data = Buffer.alloc(TIME_BYTES);
    data.writeDoubleBE(erasedAt);
    this.#files.open(this.#path, { create: true }, (error, file) => {
      if (error === null) file.write(0, data, () => file.close(() => {}));
    });
  }
}
