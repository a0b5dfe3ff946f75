/** Tests that whoever adds a table to a shard decides whether `concord restore` brings its data back. */
import { expect } from 'chai';
import type { RowStore } from '../../../node/engine/tables/row-store.js';
import { Tables } from '../../../node/engine/tables/tables.js';
import { createShardMachine } from '../../../node/state-machine/create-machines.js';

/** By what restores them. A table that only counts or indexes another one is listed with it. */
const RESTORED: Readonly<Record<string, string>> = {
  'queue.restore_begin': 'queues.settings queues.kept queues.rates queues.ids queues.restores queues.generations',
  job: `messages queues.deliveries queues.produced queues.times queues.times.counts queues.groups queues.identities
    queues.headers queues.retry_options queues.retention_options queues.partitions.jobs queues.partitions
    queues.partitions.overflow queues.positions queues.positions.sizes queues.positions.blocks queues.positions.counter
    queues.retained queues.retained.by_queue queues.retained.order queues.retained.totals queues.completed.bodies
    queues.completed.totals queues.finished queues.finished.completed queues.finished.completed.segments
    queues.finished.classes queues.finished.sequences queues.finished.due queues.chunks.holds`,
  'queue.upload': 'queues.chunks queues.chunks.values',
  state: 'queues.states queues.states.large',
  log: 'queues.logs queues.logs.large',
  result: 'queues.results queues.results.large',
  successor: 'queues.successors queues.successors.large',
  failure: `queues.dead_errors queues.dead_errors.stacks queues.dead_errors.by_queue queues.retry_errors
    queues.retry_errors.stacks queues.retry_errors.by_queue queues.reasons queues.stacks`,
  dead: 'queues.finished.dead queues.finished.dead.segments',
  unique: 'queues.unique queues.unique.blocks queues.unique.keys queues.unique.latest',
  open: 'queues.flows.open',
  child:
    'queues.flows.parents queues.flows.links queues.flows.children queues.flows.children.by_queue queues.flows.totals',
  parent: 'queues.flows.awaited queues.flows.failures queues.flows.postponed queues.flows.redrives',
  pause: 'queues.throttles queues.throttles.timers queues.groups.throttles queues.groups.throttles.timers',
  turn: 'queues.partitions.links queues.partitions.turns',
  schedule: 'queues.schedules',
  'line.write': 'cache.keys cache.values cache.places cache.evictable cache.evictable.numbers',
};

const LEFT_OUT: Readonly<Record<string, string>> = {
  'the manual lists it': `queues.events queues.kept.floor queues.kept.numbers queues.events.unreported
    queues.recent queues.forgotten
    queues.returned queues.rates.windows queues.windows queues.partitions.throttles queues.partitions.throttles.timers
    cache.bindings`,
  'it belongs to sessions or deliveries, which have ended': `lanes outcomes marks lanes.ended queues.waiters
    queues.listeners queues.arrivals queues.loans queues.ended_sessions queues.deferred queues.notified queues.woken
    queues.closing_sessions
    queues.removals queues.reruns queues.sessionless queues.groups.holds queues.chunks.leases queues.chunks.readers
    queues.chunks.event_results bullmq.uploads bullmq.staged bullmq.tokens transactions transactions.foreign
    transactions.deferred revocations.waits revocations.holds cache.lines cache.deferred cache.releases cache.targets
    cache.targets.discarded cache.changes cache.watches cache.watches.scans cache.loads cache.loads.waiters
    cache.loads.one_load_waiters cache.loads.failures cache.loads.unserved`,
  'it recovers `memory` writes, which a backup flushes first': `cache.saved cache.recoveries cache.losses
    cache.losses.expiry`,
  'it continues a deletion or a change of settings that the backup has caught halfway': `queues.states.discarded
    queues.logs.discarded queues.results.discarded queues.successors.discarded queues.flows.discarded
    queues.flows.sweeps queues.finished.trims queues.groups.throttles.sweeps queues.partitions.sweeps`,
  'it continues a migration, whose result the records have': `queues.finished.upgrade queues.retained.uncounted
    queues.dead_errors.uncounted queues.retry_errors.uncounted queues.flows.children.uncounted`,
  'it only selects a warning': 'queues.finished.requested',
  'the target shard has its own': `rules floor dates dates.spread dates.estimate fences.seen fences.numbers
    fences.exempt fences.waits fences.superseding queues.pressure queues.pressure.growing queues.skips cache.versions`,
};

class ListedTables extends Tables {
  readonly names: string[] = [];

  override add(name: string, store: RowStore): void {
    if (store.isDerived !== true && !name.endsWith('.usage')) this.names.push(name);
    super.add(name, store);
  }
}

describe('the tables of a shard', () => {
  it('are each restored by `concord restore`, or left out for a reason', () => {
    const tables = new ListedTables();
    createShardMachine('s0', tables);
    const listed = [...Object.values(RESTORED), ...Object.values(LEFT_OUT)].flatMap((names) => names.split(/\s+/));
    expect(tables.names.sort(), 'see node/docs/design/restore.md').to.deep.equal(listed.sort());
  });
});
