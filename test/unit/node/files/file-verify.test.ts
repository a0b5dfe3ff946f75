/** Tests the `verify` and `locate` admin requests while a snapshot is replacing the node's file metadata. */
import { expect } from 'chai';
import { describe, it } from 'mocha';
import { FileAdmin, type ScrubProgress } from '../../../../node/files/file-admin.js';
import { Scrubber } from '../../../../node/files/scrubber.js';
import type { FileService } from '../../../../node/services/files/file-service.js';
import type { VersionRow } from '../../../../node/services/files/rows.js';
import { TimerHeap } from '../../../../protocol/platform/timer-heap.js';
import { patch, stub } from '../../../support/stub.js';
import { VirtualTime } from '../../../support/virtual-time.js';

/**
 * Creates a node with two small files, `a` and `b`. Its metadata, `names`, is null while a snapshot is being installed.
 */
function createNode() {
  const clock = new VirtualTime();
  const timers = new TimerHeap(clock);
  const paths = ['a', 'b'];
  const versionsOf = (path: string) => [stub<VersionRow>({ number: 1, root: path, size: 5 })];
  const all = stub<FileService>({
    fileAfter: (after: string) => {
      const path = paths.find((candidate) => candidate > after);
      return path === undefined ? undefined : [path, stub({ versions: versionsOf(path) })];
    },
    findVersion: () => stub(),
    versionsOf: (path: string) => (paths.includes(path) ? versionsOf(path) : undefined),
  });
  const fixture = { names: all as FileService | null, all, clock };
  const scrubber = new Scrubber(
    stub({ read: (_, done) => clock.defer(() => done(Buffer.from('hello'), false)) }),
    stub(),
    () => {},
    timers,
  );
  const requests = new FileAdmin(timers, scrubber, () => fixture.names, stub());
  const ask = (command: string, path?: string) => {
    const results: (ScrubProgress | string)[] = [];
    requests.runAdminRequest(command, path === undefined ? {} : { path }, (error, value) =>
      results.push(error === null ? (value as ScrubProgress) : (error as Error & { code: string }).code),
    );
    return results;
  };
  return Object.assign(fixture, { ask });
}

describe('file verification during a snapshot install', () => {
  it('reports a full scan as unfinished until the file metadata is available again', () => {
    const files = createNode();
    const first = files.ask('verify');
    files.clock.runOneDeferred();
    files.names = null;
    files.clock.advance(5000);
    expect(first).to.deep.equal([{ checked: 1, bad: 0, repaired: 0, bytes: 5, done: false }]);
    const second = files.ask('verify');
    files.names = files.all;
    files.clock.advance(5000);
    expect(second).to.deep.equal([{ checked: 2, bad: 0, repaired: 0, bytes: 10, done: true }]);
  });

  it('skips a version that is removed during a full scan, so that its chunks can be erased', () => {
    const files = createNode();
    const results = files.ask('verify');
    patch(files.all, { findVersion: () => undefined });
    files.clock.advance(5000);
    expect(results).to.deep.equal([{ checked: 1, bad: 0, repaired: 0, bytes: 5, done: true }]);
  });

  it('rejects a request for one path with RETRY instead of NO_SUCH_FILE', () => {
    const files = createNode();
    files.names = null;
    expect([files.ask('verify', 'a'), files.ask('locate', 'a')]).to.deep.equal([['RETRY'], ['RETRY']]);
    files.names = files.all;
    expect(files.ask('verify', 'c')).to.deep.equal(['NO_SUCH_FILE']);
  });
});
