import { expect } from 'chai';
import { CHUNK_BYTES } from '../../../../node/files/chunks.js';
import { RemovedVersions } from '../../../../node/files/removed-versions.js';
import { FILE_SERVICE } from '../../../../protocol/schema/services/files.js';

describe('the queue of removed versions', () => {
  it('has room for all versions of all paths, including removed files', () => {
    const count = FILE_SERVICE.limits.paths_max.value * FILE_SERVICE.limits.versions_max.value;
    const tasks: (() => void)[] = [];
    let readCount = 0;
    const removed = new RemovedVersions(
      {
        read(_, done) {
          readCount++;
          done(null, null);
        },
      },
      (task) => tasks.push(task),
      () => {},
    );
    for (let number = 1; number <= count; number++) removed.add({ number, root: 'root', size: 2 * CHUNK_BYTES });
    while (tasks.length > 0) tasks.shift()?.();
    expect(readCount).to.equal(count);
  });
});
