/**
 * Child process for the test of buffered writes. It writes files, syncs some, prints "written" and waits to be killed.
 */
import { join } from 'node:path';
import type { File } from '../../../node/environment/environment.js';
import { createVolatileFiles } from '../../../node/faults/volatile-files.js';
import { toPromise } from './files-compliance.js';

const rootDirectory = process.argv[2] ?? '';
const volatileFiles = createVolatileFiles(join(rootDirectory, 'aside'));
const directory = join(rootDirectory, 'data');
const open = (name: string, create: boolean) =>
  toPromise<File>((done) => volatileFiles.open(join(directory, name), { create }, done));
const write = (file: File, text: string) => toPromise<void>((done) => file.write(0, Buffer.from(text), done));

const linkedFile = await open('named', true);
await write(linkedFile, 'synced');
await toPromise<void>((done) => linkedFile.sync(done));
await toPromise<void>((done) => volatileFiles.syncDirectory(directory, done));
await write(linkedFile, 'unsynced');
await write(await open('old', false), 'overwritten');
const unlinkedFile = await open('nameless', true);
await write(unlinkedFile, 'synced');
await toPromise<void>((done) => unlinkedFile.sync(done));
process.stdout.write('written\n');
setInterval(() => {}, 1000);
