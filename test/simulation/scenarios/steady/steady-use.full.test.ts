/**
 * Tests that a workload with ever new names and clients, but constant live data, fills no table and no memory of a node
 * or client. If a size grows, remove the leak. If a bound or retention period ends the growth later than this run,
 * lower it in `scaled-constants.ts`. Use a new table in `activities.ts`.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { expect } from 'chai';
import type { SteadyReport } from './steady-run.js';

const UNUSED_TABLES_BY_REASON: Readonly<Record<string, readonly string[]>> = {
  'has at most one row per cluster or member': [
    'backups.last',
    'cluster.avoidances',
    'cluster.keep_files',
    'cluster.zones',
    'dates.estimate',
    'dates.spread',
    'floor',
    'queues.skips',
  ],
  'is written only by earlier releases and their clients, or by the upgrade of their rows': [
    'cache.loads.waiters',
    'queues.completed.bodies',
    'queues.completed.totals',
    'queues.dead_errors.uncounted',
    'queues.finished.upgrade',
    'queues.flows.children.uncounted',
    'queues.kept.floor',
    'queues.listeners',
    'queues.reasons',
    'queues.retained.uncounted',
    'queues.retry_errors.uncounted',
    'queues.stacks',
  ],
  'needs a node that stops or fails, or a full disk': [
    'cache.losses',
    'cache.losses.expiry',
    'cache.recoveries',
    'cache.releases',
    'cache.saved',
    'queues.pressure',
    'queues.pressure.growing',
    'sessions.leaving',
  ],
  'holds only the work that a log entry leaves to the next one, beyond the crowds of the activities': [
    'cache.loads.failures',
    'cache.loads.unserved',
    'cache.watches.scans',
    'locks.cycles',
    'queues.arrivals',
    'queues.deferred',
    'queues.finished.trims',
    'queues.flows.failures',
    'queues.flows.sweeps',
    'queues.results.discarded',
    'queues.successors.discarded',
    'queues.woken',
    'revocations.waits',
    'transactions.deferred',
  ],
  'needs longer lists or larger results than the activities create': [
    'queues.finished.completed.segments',
    'queues.finished.dead.segments',
    'queues.groups.overflow',
    'queues.partitions.overflow',
    'queues.results',
    'queues.results.large',
    'queues.results.large.usage',
    'queues.results.usage',
  ],
  "needs a queue command that waits for a cache's key": ['transactions.foreign'],
  'needs a job with 65,536 deliveries': ['queues.deliveries'],
  "needs a client that is named like a node's cache": ['sessions.namesakes'],
};

describe('steady use of all services beside things that never end', () => {
  let report: SteadyReport;

  before(async function () {
    this.timeout(600_000);
    const child = fork(new URL('./main.js', import.meta.url), { execArgv: [...process.execArgv, '--no-warnings'] });
    child.on('message', (message: SteadyReport) => {
      report = message;
    });
    expect(await once(child, 'close')).to.deep.equal([0, null]);
  });

  it('fills no table, and no memory of a node or client', () => {
    expect(report.growth, report.growth.join('\n')).to.deep.equal([]);
  });

  it('uses every declared table that is not listed with a reason', () => {
    const listed = Object.values(UNUSED_TABLES_BY_REASON).flat();
    expect(report.unusedTables.filter((name) => !listed.includes(name)).join(' ')).to.equal('');
  });
});
