/** Compares BullMQ on Concord with the answers that were recorded from Redis. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';
import { QUIRKS } from '../../oracle/quirks.js';
import { compareWithRecording, RECORDED_SEEDS } from '../../oracle/recording.js';
import { startConcord } from '../../support/client/bullmq/servers.js';

describe('the BullMQ oracle', () => {
  it('gets the recorded answers of Redis from Concord', async () => {
    await using concord = await startConcord();
    const differences = await Promise.all(RECORDED_SEEDS.map((seed) => compareWithRecording(concord, seed)));
    expect(differences.filter(Boolean).join('\n\n')).to.equal('');
  }).timeout(180_000);

  it('accepts exactly the quirks of Redis that the manual lists', () => {
    const page = readFileSync(join(projectRoot(), 'protocol/client/docs/bullmq-differences.md'), 'utf8');
    const section = page.split(/^#+ /m).find((text) => text.startsWith('Quirks of Redis\n')) ?? '';
    const [_header, ...names] = [...section.matchAll(/^\| (.+?) \|/gm)].map(([, name]) => name);
    expect(names).to.have.members(Object.keys(QUIRKS));
  });
});
