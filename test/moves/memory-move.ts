/** Two queues in memory, on which the real steps of a move run without a server. */
import { ConcordError } from '../../protocol/errors.js';
import { copyQueues } from '../../tui/bullmq-move/copy-queues.js';
import { describeNextStep, describeStepAfterFailure } from '../../tui/bullmq-move/format-report.js';
import type { MoveError } from '../../tui/bullmq-move/import-error.js';
import type { CopyOptions } from '../../tui/bullmq-move/options.js';
import type {
  CopiedState,
  CopyRecord,
  Hash,
  Job,
  SourceMarker,
  Target,
  Verb,
} from '../../tui/bullmq-move/queue-ends.js';
import { stub } from '../support/stub.js';

/** Runs before each write, such as `Redis pause`, and before each progress report. It throws to fail that call. */
export type Hook = (event: string) => void;

export function createJob(id: string, state: CopiedState = 'waiting', fields: Hash = {}): Job {
  const hash = { timestamp: '1000', data: '{}', ...fields };
  return { id, key: `bull:a:${id}`, state, hash, opts: {}, log: [], children: [] };
}

export function failCall(): never {
  throw new ConcordError('CANCELLED', 'injected', { definite: true });
}

/** Fails every call from the first `event` on, as if the command had been killed there. */
export function killAt(event: string | number): Hook {
  let [count, isKilled] = [0, false];
  return (current) => {
    isKilled ||= current === event || count++ === event;
    if (isKilled) failCall();
  };
}

export class MemoryQueue {
  readonly jobs = new Map<string, Job>();
  readonly activeIds = new Set<string>();
  isPaused = false;
  lastId = 1;
  record: CopyRecord | undefined;
  marker: SourceMarker | undefined;
  ledger: string[] = [];

  get waitingIds(): string[] {
    return [...this.jobs.values()].flatMap(({ id, state }) => (state === 'waiting' ? [id] : []));
  }

  put(...job: Parameters<typeof createJob>): void {
    this.jobs.set(job[0], createJob(...job));
  }

  open(system: Target['system'], hook: Hook): Target {
    const write = async (event: string, change: () => unknown) => {
      hook(`${system} ${event}`);
      change();
    };
    const set = (event: string, fields: Partial<MemoryQueue>) => write(event, () => Object.assign(this, fields));
    return stub<Target>({
      ...{ system, prefix: 'bull', name: 'a', label: 'a' },
      readStatus: async () => ({
        isPaused: this.isPaused,
        limits: { max: undefined },
        window: { count: 0, expires: 0 },
      }),
      readLastId: async () => this.lastId,
      readIssuedId: async () => 0,
      listIds: async (state) =>
        [...this.jobs.values()].flatMap((job) =>
          job.state === state && !this.activeIds.has(job.id) ? [{ id: job.id, state }] : [],
        ),
      listActiveIds: async () => [...this.activeIds],
      readJobs: async (listed, convert) => listed.flatMap(({ id }) => this.jobs.get(id) ?? []).map(convert),
      readSchedulers: async () => [],
      readDedupIds: async () => [],
      readRecord: async () => this.record,
      readMarker: async () => this.marker,
      readLedger: async () => this.ledger,
      isUnfinished: async (key) => [...this.jobs.values()].some((job) => job.key === key && job.state !== 'completed'),
      hasMetrics: async () => false,
      checkJob: () => undefined,
      checkCapacity: async () => [],
      attachChildren: async () => {},
      detachChildren: async () => {},
      reserveIds: () => set('reserve', {}),
      setPaused: (isPaused) => set(isPaused ? 'pause' : 'resume', { isPaused }),
      writeRecord: (record) => set('record', { record }),
      writeMarker: (marker) => set('marker', { marker }),
      removeLedger: () => set('ledger', { ledger: [] }),
      appendToLedger: (lines) => set('ledger', { ledger: [...this.ledger, ...lines] }),
      addJobs: async (jobs) => {
        for (const job of jobs)
          await write(`add ${job.id}`, () => {
            if (this.jobs.has(job.id)) return;
            this.jobs.set(job.id, job);
            this.lastId++;
          });
      },
      removeJobs: async (ids) => {
        for (const id of ids) await write(`remove ${id}`, () => this.jobs.delete(id));
      },
    });
  }
}

export class MemoryMove {
  readonly redis = new MemoryQueue();
  readonly concord = new MemoryQueue();

  constructor(ids = ['x', 'y', 'z']) {
    for (const id of ids) this.redis.put(id);
  }

  get running(): string[] {
    return (['redis', 'concord'] as const).filter((system) => !this[system].isPaused);
  }

  async step(options: CopyOptions = {}, hook: Hook = () => {}, verb: Verb = 'import') {
    const [redis, concord] = [this.redis.open('Redis', hook), this.concord.open('Concord', hook)];
    const ends = [verb === 'import' ? { source: redis, target: concord } : { source: concord, target: redis }];
    const toCommand = (flags: readonly string[] = ['again']) => [verb, ...flags].join(' ');
    const keys = { scan: async () => {} };
    return await copyQueues({ verb, ends, options, notes: [], redis: {}, keys, onProgress: hook }).then(
      (report) => ({ report, error: undefined, next: describeNextStep(verb, report, toCommand) }),
      (error: MoveError) => ({ report: undefined, error, next: describeStepAfterFailure(verb, error, toCommand) }),
    );
  }

  /** Runs `--prepare` and the last step. @throws if either fails */
  async finish(options: CopyOptions = {}, verb: Verb = 'import'): Promise<void> {
    for (const prepare of [true, false]) {
      const { error, report } = await this.step({ ...options, prepare }, undefined, verb);
      if (error || report.problems.length > 0) throw error ?? new Error(JSON.stringify(report?.problems));
    }
  }
}
