/** Runs the included drill that isolates a cache. A mutation proves that it detects a cache that ignores its lease. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { createSessions, realClock } from '../../../tui/cli/batch-mode.js';
import { DEFAULT_OPTIONS } from '../../../tui/config/global-options.js';
import type { BatchTarget } from '../../../tui/tools/batch/batch.js';
import { readDrill } from '../../../tui/tools/batch/included-batches.js';
import { formatDrillText } from '../../../tui/tools/drill/report.js';
import { runDrill } from '../../../tui/tools/drill/run-drill.js';

describe('drill cache-owner-cut-off', function () {
  this.timeout(300_000);

  const { execPath } = process;
  let directory = '';

  // The nodes need this process's mutation. The supervisor does not inherit NODE_OPTIONS, so a wrapper sets it.
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-wrapper-'));
    if (process.env['MUTATION_EDITS'] === undefined) return;
    const options = `--import ${new URL('../../mutations/inject.js', import.meta.url)}`;
    process.execPath = join(directory, 'node');
    writeFileSync(process.execPath, `#!/bin/sh\nNODE_OPTIONS='${options}' exec '${execPath}' "$@"\n`, { mode: 0o755 });
  });
  after(() => {
    process.execPath = execPath;
    rmSync(directory, { recursive: true });
  });

  it('reads no stale value from the isolated cache', async () => {
    const batch = readDrill('cache-owner-cut-off');
    const target = batch.target as BatchTarget;
    const never = new AbortController().signal;
    const sessions = createSessions(batch, target, { ...DEFAULT_OPTIONS, faults: true, timeout: 30_000 });
    try {
      await sessions.open(target, never);
      const options = { sessions, clock: realClock, interrupt: never, forceStop: never, onStepStart() {}, report() {} };
      const result = (await runDrill(batch, options)) ?? expect.fail('interrupted');
      expect(result.faults.map(({ verified }) => verified)).to.deep.equal([true]);
      const [check] = /no stale read.*/.exec(formatDrillText(result)) ?? [];
      expect(check, check).to.match(/^no stale read +ok/);
    } finally {
      await sessions.close();
    }
  });
});
