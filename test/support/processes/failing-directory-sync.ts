/**
 * Preloaded into a program, makes each sync of a directory in `FAILING_SYNC_DIRECTORY` fail with the error code in
 * `FAILING_SYNC_CODE`, as a shared folder does with EINVAL.
 */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { constants } from 'node:os';
import { join } from 'node:path';
import { patch } from '../stub.js';

const root = process.env['FAILING_SYNC_DIRECTORY'] ?? '';
const code = process.env['FAILING_SYNC_CODE'] as keyof typeof constants.errno;
const { fsync, fsyncSync } = fs;

function findError(fd: number): Error | null {
  const stats = fs.fstatSync(fd);
  if (!stats.isDirectory()) return null;
  const isAffected = ['.', ...fs.readdirSync(root, { encoding: 'utf8', recursive: true })].some(
    (name) => fs.statSync(join(root, name), { throwIfNoEntry: false })?.ino === stats.ino,
  );
  const fields = { code, errno: -constants.errno[code], syscall: 'fsync' };
  return isAffected ? Object.assign(new Error(`${code}: fsync`), fields) : null;
}

patch(fs, {
  fsync: ((fd: number, done: fs.NoParamCallback) => {
    const error = findError(fd);
    if (error === null) fsync(fd, done);
    else setImmediate(done, error);
  }) as typeof fsync,
  fsyncSync(fd) {
    const error = findError(fd);
    if (error !== null) throw error;
    fsyncSync(fd);
  },
});
syncBuiltinESMExports();
