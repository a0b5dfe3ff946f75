/** Tests how many file descriptors the local files of concurrent uploads need. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { openLocalFile } from '../../../../../protocol/client/files/local-file.js';
import type { UploadSource } from '../../../../../protocol/client/files/stream-source.js';
import { until } from '../../../../support/until.js';

const countDescriptors = () => readdirSync('/dev/fd').length;

describe('local files of 200 concurrent uploads', () => {
  let directory: string;
  let file: string;
  let sources: UploadSource[];
  let descriptorsBefore: number;

  const read = (source: UploadSource | undefined) => buffer(source?.pieces as AsyncIterable<Buffer>).then(String);

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'concord-local-'));
    file = join(directory, 'a');
    writeFileSync(file, 'old');
    descriptorsBefore = countDescriptors();
    sources = [];
    for (let i = 0; i < 200; i++) sources.push(await openLocalFile(file));
  });

  afterEach(async () => {
    for (const source of sources) source.close();
    await until('the files are closed', () => countDescriptors() <= descriptorsBefore);
    rmSync(directory, { recursive: true });
  });

  it('are all read after the application has deleted them', async () => {
    writeFileSync(join(directory, 'empty'), '');
    sources.push(await openLocalFile(join(directory, 'empty')));
    for (const name of ['a', 'empty']) rmSync(join(directory, name));
    expect(new Set(await Promise.all(sources.map(read)))).to.deep.equal(new Set(['old', '']));
  });

  /** Opens the file 400 times in a process with 256 descriptors. Returns the distinct contents and errors. */
  function readWithFewDescriptors(before: string, between: string): string[] {
    const module = new URL('../../../../../protocol/client/files/local-file.js', import.meta.url);
    const script = `
      import fs from 'node:fs';
      import { text } from 'node:stream/consumers';
      import { openLocalFile } from '${module}';
      const take = (count) => Array.from({ length: count }, () => fs.openSync('a'));
      ${before};
      const sources = await Promise.all(Array.from({ length: 400 }, () => openLocalFile('a')));
      ${between};
      const results = await Promise.all(sources.map(({ pieces }) => text(pieces).catch(({ message }) => message)));
      console.log(JSON.stringify([...new Set(results)].sort()));
      for (const source of sources) source.close();`;
    const command = 'ulimit -n 256 && exec "$0" --input-type=module -e "$1"';
    return JSON.parse(execFileSync('sh', ['-c', command, process.execPath, script], { cwd: directory }).toString());
  }

  it('leave descriptors to the application if they exceed the limit of the process', () => {
    expect(readWithFewDescriptors('', 'take(20)')).to.deep.equal(['old']);
  });

  it('are all read if the application already uses most descriptors', () => {
    expect(readWithFewDescriptors('take(180)', 'take(5)')).to.deep.equal(['old']);
  });

  it('never yield the content of another file that has taken their path', () => {
    const results = readWithFewDescriptors('', "fs.writeFileSync('b', 'new'); fs.renameSync('b', 'a')");
    expect(results).to.deep.equal(['local file a changed during the upload, so nothing was stored', 'old']);
  });
});
