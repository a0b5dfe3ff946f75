import { expect } from 'chai';
import { CHUNK_BYTES } from '../../../../node/files/chunks.js';
import { RemovedVersions } from '../../../../node/files/removed-versions.js';

describe('the grace period of removed versions', () => {
  const tasks: (() => void)[] = [];
  const touched = new Set<string>();
  const nameOf = (kind: string, i: number) => `${kind}${i}`.padEnd(32);
  const versionOf = (i: number) => ({ number: i, root: nameOf('r', i), size: 2 * CHUNK_BYTES });
  const removed = new RemovedVersions(
    { read: (root, done) => done(null, Buffer.from(root.replace('r', 'a') + root.replace('r', 'b'))) },
    (task) => tasks.push(task),
    (chunks) => {
      for (const chunk of chunks) touched.add(chunk);
    },
  );

  it('begins for every chunk of 20,000 large versions before a collection may sweep, despite later removals', () => {
    const counts: boolean[] = [];
    for (let i = 0; i < 20_000; i++) removed.add(versionOf(i));
    removed.whenRecorded(() => counts.push(touched.has(nameOf('b', 19_999)), removed.isEmpty));
    for (let i = 20_000; i < 20_010; i++) removed.add(versionOf(i));
    while (tasks.length > 0) tasks.shift()?.();
    expect([counts, touched.size]).to.deep.equal([[true, false], 3 * 20_010]);
  });
});
