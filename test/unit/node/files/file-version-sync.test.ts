/** Tests how a node reports to the cluster which file versions are on its disk. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { VersionSync } from '../../../../node/files/version-sync.js';
import type { FileService } from '../../../../node/services/files/file-service.js';
import type { VersionRow } from '../../../../node/services/files/rows.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { TimerHeap } from '../../../../protocol/platform/timer-heap.js';
import { FILE_SERVICE } from '../../../../protocol/schema/services/files.js';
import { stub } from '../../../support/stub.js';
import { VirtualTime } from '../../../support/virtual-time.js';

const MISSING_VERSIONS_MAX = FILE_SERVICE.limits.missing_max.value;

describe('file version reports of a node', () => {
  it('reports as many missing versions as fit into one log entry if more are missing', () => {
    const time = new VirtualTime();
    const timers = new TimerHeap(time);
    const last = 3 * MISSING_VERSIONS_MAX;
    const version = (number: number) => stub<VersionRow>({ number, size: 1, root: `${number}`, nodes: 'n1 n2' });
    const names = stub<FileService>({
      lastChangeNumber: last,
      findVersion: version,
      versionsAfter: () => [].values(),
      reportOf: () => ({ upToVersion: last, missing: new Set() }),
    });
    const reports: [number, readonly number[]][] = [];
    const host = {
      self: 'n1',
      metadata: () => names,
      reportVersions: (upTo: number, missing: readonly number[], done: (reports: boolean) => void) => {
        reports.push([upTo, missing]);
        done(missing.length <= MISSING_VERSIONS_MAX);
      },
    };
    const versionSync = new VersionSync(
      host,
      stub({ has: (_, done) => done(false) }),
      stub({ timers }),
      stub({ fetchIncrementally: (_, done) => time.defer(() => done(new ConcordError('NO_SPACE'))) }),
    );
    versionSync.checkNewVersions();
    for (let number = 2; number <= last; number += 2) versionSync.onVersionLost(number);
    time.advance(2000);
    const [upTo, missing] = reports.at(-1) ?? [0, []];
    expect([upTo, missing.length, missing[0], missing.at(-1)]).to.deep.equal([
      2 * MISSING_VERSIONS_MAX + 1,
      MISSING_VERSIONS_MAX,
      2,
      2 * MISSING_VERSIONS_MAX,
    ]);
  });
});
