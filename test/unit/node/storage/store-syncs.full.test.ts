/** Tests, by its system calls, that the state store syncs LMDB's meta page where O_DSYNC does not flush the drive. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { canRun, describeIf } from '../../../support/conditional-tests.js';

const PROGRAM = fileURLToPath(new URL('../../../support/storage/store-on-platform.js', import.meta.url));

/** Returns, for each reported commit and for the rename of a compaction, the last call on a database file before it. */
function traceLastCalls(platform: NodeJS.Platform): string[] {
  const directory = mkdtempSync(join(tmpdir(), 'store-syncs-'));
  try {
    const trace = join(directory, 'trace');
    const strace = ['-f', '-y', '-o', trace, '-e', 'trace=/write|sync|rename'];
    execFileSync('strace', [...strace, process.execPath, PROGRAM, join(directory, 'base'), platform]);
    const calls: string[] = [];
    let last = '';
    for (const line of readFileSync(trace, 'utf8').split('\n')) {
      last = /(write|sync)\w*\(\d+<[^>]*data\.mdb>/.exec(line)?.[1] ?? last;
      if (/"committed\\n"|rename\w*\(.*data\.mdb/.test(line)) calls.push(last);
    }
    return calls;
  } finally {
    rmSync(directory, { recursive: true });
  }
}

describeIf({ strace: canRun('strace', '-o', '/dev/null', 'true') }, 'the syncs of the state store', function () {
  this.timeout(60_000);

  it('syncs after each commit, and before a compacted copy is renamed, on macOS', () => {
    expect(traceLastCalls('darwin')).to.deep.equal(['sync', 'sync', 'sync']);
  });

  it("ends each commit with LMDB's synchronous write of the meta page on Linux", () => {
    expect(traceLastCalls('linux')).to.deep.equal(['write', 'write', 'write']);
  });
});
