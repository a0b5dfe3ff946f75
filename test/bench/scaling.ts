/**
 * Measures whether the CPU time and memory per job stay constant from 10,000 to 100,000 unique keys, rate-limited
 * message groups and flow children. Runs only a shard's state machine. Needs `node --expose-gc`.
 */
import { Command } from 'commander';
import { encodeTickEntry, encodeTimestampEntry } from '../../node/engine/log-entries.js';
import { RULES_V4 } from '../../node/engine/rules.js';
import { keyPrefixOf } from '../../node/engine/tables/checkpoint-view.js';
import { Tables } from '../../node/engine/tables/tables.js';
import { GroupRows } from '../../node/groups/group-rows.js';
import { createShardMachine } from '../../node/state-machine/create-machines.js';
import { encode } from '../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../protocol/schema/operations.js';
import type { JobOptionEntry } from '../../protocol/schema/services/job-options.js';
import type { AddressedJob } from '../../protocol/schema/services/jobs.js';
import { RowStore } from '../differential/row-store.js';
import { parsePositiveInteger } from '../soak/arguments.js';
import { TestReplica } from '../support/services/test-replica.js';

const BATCH_SIZE = 100;
const CHILDREN_PER_FLOW = 500;
const RATE_PERIOD_MS = 60_000;
const SESSION = 11;
const QUEUE = 'jobs{a}';
const PARENT_QUEUE = 'parents{a}';
const JOB_BODY = encode({ file: 'a.png' });
const JOB_RESULT = encode({ path: 'thumb/a.png' });

const program = new Command('bench:scaling')
  .description('measure the CPU time and memory per job at two sizes, the second ten times the first')
  .option('--size <n>', `the first size; must be a multiple of ${CHILDREN_PER_FLOW}`, parsePositiveInteger, 10_000)
  .option('--rounds <n>', 'number of CPU measurements at each size', parsePositiveInteger, 3)
  .parse();
const options = program.opts<{ size: number; rounds: number }>();
if (options.size % CHILDREN_PER_FLOW !== 0)
  program.error(`--size must be a multiple of ${CHILDREN_PER_FLOW}, got ${options.size}`);
const SIZES = [options.size, 10 * options.size] as const;

/** A shard whose state store is in memory. */
class BenchShard {
  readonly #store = new RowStore();
  readonly #tables = new Tables(undefined, (name) => new GroupRows(this.#store, 's0', keyPrefixOf(name)));
  readonly replica = new TestReplica(createShardMachine('s0', this.#tables));
  #sequence = 0;

  constructor() {
    const { replica } = this;
    replica.apply(encodeTimestampEntry(1_700_000_000_000, false));
    replica.machine.applyEntry(encodeTickEntry(), { index: ++replica.index, term: 1, time: 0, version: RULES_V4 });
  }

  run<N extends OperationName>(operation: N, argument: ArgumentOf<N>, name = QUEUE): ResultOf<N> {
    const confirmed = this.#sequence++;
    const response = this.replica.execute(SESSION, this.#sequence, operation, argument, { name, confirmed });
    if (typeof response === 'string') throw new Error(`${operation} failed with ${response}`);
    return response as ResultOf<N>;
  }

  add(count: number, optionsOf: (index: number) => JobOptionEntry[]): void {
    for (let first = 0; first < count; first += BATCH_SIZE)
      this.run('queue.add', [
        Array.from({ length: BATCH_SIZE }, (_, i): [Buffer, JobOptionEntry[]] => [JOB_BODY, optionsOf(first + i)]),
      ]);
  }

  /** Completes all ready jobs with a result, and returns their number. */
  work(queue = QUEUE, handle = (_id: number) => {}): number {
    for (let count = 0; ; ) {
      const deliveries = this.run('queue.consume', [BATCH_SIZE, 0, 0, false], queue);
      if (deliveries.length === 0) return count;
      for (const [id] of deliveries) handle(id);
      const acks = deliveries.map(([id, , delivery]): [number, number, Buffer] => [id, delivery, JOB_RESULT]);
      this.run('queue.work', [acks, 0, 0, 0, false], queue);
      count += deliveries.length;
    }
  }

  /** Advances time, and applies the entries that a leader would propose for due timers and deferred work. */
  advance(ms: number): void {
    const { replica } = this;
    replica.advance(ms);
    while (replica.machine.deadline() <= replica.time) replica.advance(0);
  }

  checkpoint(): void {
    this.#tables.enableRowCounts();
    const view = this.#tables.beginCheckpoint();
    for (let slice = view.next(1 << 20); slice !== null; slice = view.next(1 << 20)) this.#store.commit([slice]);
    view.onFlushed();
  }
}

interface Scenario {
  /** The number of jobs that are completed for each key, message group or child. */
  readonly jobsPerItem: number;
  /** Builds the largest state of the scenario, and returns the number of jobs that this has completed. */
  fill(shard: BenchShard, size: number): number;
  /** Completes the remaining jobs, and returns their number. */
  drain(shard: BenchShard, size: number): number;
}

const SCENARIOS: Record<string, Scenario> = {
  'Plain jobs': {
    jobsPerItem: 1,
    fill(shard, size) {
      shard.add(size, () => []);
      return 0;
    },
    drain: (shard) => shard.work(),
  },
  'Unique keys, each replaced once': {
    jobsPerItem: 1,
    fill(shard, size) {
      shard.add(size, (i) => [['unique', `product ${i}`]]);
      return 0;
    },
    drain(shard, size) {
      // A prime stride replaces the jobs in an order that is unrelated to their IDs.
      shard.add(size, (i) => [
        ['unique', `product ${(i * 7919) % size}`],
        ['on_duplicate', 'replace'],
      ]);
      return shard.work();
    },
  },
  'Rate-limited message groups of two jobs': {
    jobsPerItem: 2,
    fill(shard, size) {
      shard.run('queue.configure', [
        [
          ['group_rate', 1],
          ['group_rate_period_ms', RATE_PERIOD_MS],
        ],
      ]);
      shard.add(2 * size, (i) => [['group', `tenant ${i % size}`]]);
      return expectCount('jobs within the rate limit', shard.work(), size);
    },
    drain(shard) {
      shard.advance(2 * RATE_PERIOD_MS);
      const count = shard.work();
      shard.advance(2 * RATE_PERIOD_MS);
      return count;
    },
  },
  [`Flow children, ${CHILDREN_PER_FLOW} per parent`]: {
    jobsPerItem: 1,
    fill(shard, size) {
      const child: AddressedJob = [QUEUE, JOB_BODY, [['parent', [0, 'fail']]]];
      for (let added = 0; added < size; added += CHILDREN_PER_FLOW)
        shard.run('queue.commit', [[], [[PARENT_QUEUE, JOB_BODY, []], ...new Array(CHILDREN_PER_FLOW).fill(child)]]);
      return 0;
    },
    drain(shard, size) {
      const count = shard.work();
      let results = 0;
      shard.work(PARENT_QUEUE, (id) => {
        const page = shard.replica.query('queue.children', [id, 0, CHILDREN_PER_FLOW], PARENT_QUEUE);
        results += (page as ResultOf<'queue.children'>)?.[1].filter(([, , , result]) => result !== null).length ?? 0;
      });
      expectCount('results of children', results, size);
      shard.advance(1);
      return count;
    },
  },
};

function expectCount(label: string, count: number, expected: number): number {
  if (count !== expected) throw new Error(`expected ${expected} ${label}, got ${count}`);
  return count;
}

function usedBytes(): number {
  if (globalThis.gc === undefined) throw new Error('cannot measure memory: run `npm run bench:scaling`');
  // The second collection waits until the first has freed its array buffers.
  globalThis.gc();
  globalThis.gc();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

/** Returns the bytes per job before the first checkpoint, when no row has been paged out. */
function measureMemory({ jobsPerItem, fill }: Scenario, size: number): number {
  const shard = new BenchShard();
  const bytesBefore = usedBytes();
  fill(shard, size);
  const bytes = usedBytes() - bytesBefore;
  // Using the shard here keeps it alive during the measurement.
  shard.advance(0);
  return bytes / (jobsPerItem * size);
}

/** Returns the CPU time per job in µs. An untimed checkpoint makes `drain` read its rows from the state store. */
function measureCpu({ jobsPerItem, fill, drain }: Scenario, size: number): number {
  const shard = new BenchShard();
  let cpu_us = 0;
  const timed = (phase: Scenario['fill']) => {
    const before = process.cpuUsage();
    const completed = phase(shard, size);
    const { user, system } = process.cpuUsage(before);
    cpu_us += user + system;
    return completed;
  };
  const completedEarly = timed(fill);
  shard.checkpoint();
  return cpu_us / expectCount('completed jobs', completedEarly + timed(drain), jobsPerItem * size);
}

const median = (samples: number[]) => samples.sort((a, b) => a - b)[samples.length >> 1] ?? 0;
const printRow = (cells: readonly string[]) => process.stdout.write(`| ${cells.join(' | ')} |\n`);

printRow(['Per job', ...['CPU', 'Memory'].flatMap((cost) => SIZES.map((n) => `${cost} at ${n.toLocaleString('en')}`))]);
for (const [name, scenario] of Object.entries(SCENARIOS)) {
  // JIT compilation would make the smaller size look more expensive. So warm up, alternate the sizes, and measure memory
  // last, because a forced garbage collection discards compiled code.
  for (let round = 0; round < options.rounds; round++) measureCpu(scenario, SIZES[0]);
  const rounds = Array.from({ length: options.rounds }, () => SIZES.map((size) => measureCpu(scenario, size)));
  printRow([
    name,
    ...SIZES.map((_, i) => `${median(rounds.map((round) => round[i] ?? 0)).toFixed(1)} µs`),
    ...SIZES.map((size) => `${measureMemory(scenario, size).toFixed(0)} bytes`),
  ]);
}
