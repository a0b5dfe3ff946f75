/**
 * A file system that opens files read-only and discards every change. Log recovery repairs a torn write in place, and
 * on this file system it reaches the same result without modifying the data directory.
 */
import fs from 'node:fs';
import type { Callback, File, FileSystem } from '../../environment/environment.js';
import { fileFromDescriptor, realFileSystem } from '../../environment/real-file-system.js';

const discardChange = (done: Callback): void => void setImmediate(() => done(null));

export const readOnlyFiles: FileSystem = {
  list: realFileSystem.list,
  freeBytes: realFileSystem.freeBytes,
  totalBytes: realFileSystem.totalBytes,
  makeDirectory: (_path, done) => discardChange(done),
  rename: (_from, _to, done) => discardChange(done),
  remove: (_path, done) => discardChange(done),
  syncDirectory: (_path, done) => discardChange(done),
  open(path, _options, done) {
    fs.open(path, 'r', (error, fd) =>
      done(error, error === null ? toReadOnlyFile(fileFromDescriptor(fd)) : (undefined as never)),
    );
  },
};

function toReadOnlyFile(file: File): File {
  return {
    size: (done) => file.size(done),
    read: (offset, length, done, buffer) => file.read(offset, length, done, buffer),
    close: (done) => file.close(done),
    write: (_offset, _data, done) => discardChange(done),
    sync: discardChange,
  };
}
