/** Tests how many file descriptors the local files of concurrent uploads need. */
import { mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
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

  it('are all read, although at most 64 stay open', async () => {
    expect(countDescriptors() - descriptorsBefore).to.be.at.most(64);
    expect(new Set(await Promise.all(sources.map(read)))).to.deep.equal(new Set(['old']));
  });

  it('never yield the content of another file that has taken their path', async () => {
    writeFileSync(join(directory, 'b'), 'new');
    renameSync(join(directory, 'b'), file);
    expect(await read(sources[0])).to.equal('old');
    const error = await read(sources.at(-1)).catch((reason) => reason);
    expect(error).to.include({ code: 'LOCAL_FILE' });
    expect(error.message).to.include('changed during the upload');
  });
});
