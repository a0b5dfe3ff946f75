/**
 * The checking client: a process that keeps using queues, a key, a lock and a file while its cluster fails, and records
 * what was acknowledged. Its parent controls it over IPC, through `CheckingClient`.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Cluster, connect } from '../../protocol/client/index.js';
import type { AuditResult, CheckerRequest } from './checking-client.js';

/** Enough queues to use most shards, so that a failure of any node affects some of them. */
const QUEUE_COUNT = 64;
const PROBE_INTERVAL_MS = 500;
const CALL_OPTIONS = { timeout_ms: 5000 } as const;

/** Repeats one durable call with an increasing number until the audit starts. */
class WriteProbe {
  /** The calls with numbers 1 to `acknowledged` have all been acknowledged. */
  acknowledged = 0;
  longestStall_ms = 0;
  readonly finished: Promise<void>;

  constructor(call: (number: number) => Promise<unknown>) {
    this.finished = this.#repeatUntilAudit(call);
  }

  async #repeatUntilAudit(call: (number: number) => Promise<unknown>): Promise<void> {
    while (!isAuditing) {
      const start = performance.now();
      while (!(await succeeds(() => call(this.acknowledged + 1)))) await sleep(50);
      this.acknowledged++;
      this.longestStall_ms = Math.max(this.longestStall_ms, performance.now() - start);
      await sleep(PROBE_INTERVAL_MS);
    }
  }
}

let cluster: Cluster;
let isAuditing = false;
let probes: { queues: WriteProbe[]; key: WriteProbe; file: WriteProbe; lock: WriteProbe } | undefined;
let highestToken = 0;
let reusedTokens = 0;

const succeeds = (call: () => Promise<unknown>) =>
  call().then(
    () => true,
    () => false,
  );

async function acquireAndRelease(): Promise<void> {
  const lock = await cluster.lock('check').acquire({ wait_ms: 4000, ...CALL_OPTIONS });
  if (lock.token <= highestToken) reusedTokens++;
  highestToken = Math.max(highestToken, lock.token);
  await lock.release();
}

function startProbes() {
  const produce = (queue: number) => (number: number) =>
    cluster.queue(`check${queue}`).produce(number, { dedup: `${number}`, ...CALL_OPTIONS });
  return {
    queues: Array.from({ length: QUEUE_COUNT }, (_, queue) => new WriteProbe(produce(queue))),
    key: new WriteProbe((number) => cluster.cache().set('check', number, { durability: 'quorum', ...CALL_OPTIONS })),
    file: new WriteProbe((number) => cluster.files.put('check', Buffer.from(`${number}`), CALL_OPTIONS)),
    lock: new WriteProbe(acquireAndRelease),
  };
}

function allProbes(): WriteProbe[] {
  return Object.values(probes ?? {}).flat();
}

/** Waits until every probe has completed its current call, and resolves with the elapsed time in ms. */
async function awaitProbeSuccess(): Promise<number> {
  const start = performance.now();
  const before = new Map(allProbes().map((probe) => [probe, probe.acknowledged]));
  while (allProbes().some((probe) => probe.acknowledged === before.get(probe))) await sleep(10);
  return performance.now() - start;
}

async function consumeAllBodies(queue: string): Promise<number[]> {
  const bodies: number[] = [];
  for (;;) {
    const messages = await cluster.queue<number>(queue).consume({ n: 1000, visibility_ms: 600_000 });
    if (messages.length === 0) return bodies;
    bodies.push(...messages.map(({ body }) => body));
  }
}

async function auditWrites(): Promise<AuditResult> {
  if (probes === undefined) throw new Error('the checker has not connected');
  isAuditing = true;
  await Promise.all(allProbes().map((probe) => probe.finished));
  let [acknowledged, lost, duplicated] = [0, 0, 0];
  for (const [queue, probe] of probes.queues.entries()) {
    const bodies = await consumeAllBodies(`check${queue}`);
    const distinct = new Set(bodies).size;
    acknowledged += probe.acknowledged;
    lost += probe.acknowledged - distinct;
    duplicated += bodies.length - distinct;
  }
  const file = Buffer.concat(await cluster.files.get('check').toArray());
  const isCurrent =
    (await cluster.cache().get('check')) === probes.key.acknowledged && Number(file) === probes.file.acknowledged;
  const longestStall_ms = Math.max(...allProbes().map((probe) => probe.longestStall_ms));
  return { acknowledged, lost, duplicated, reusedTokens, isCurrent, longestStall_ms };
}

async function handleRequest(request: CheckerRequest): Promise<unknown> {
  if (request.kind === 'audit') return auditWrites();
  if (request.kind === 'connect') {
    const previous = probes === undefined ? undefined : cluster;
    cluster = await connect({ nodes: request.nodes, secret: request.secret, timeout_ms: 30_000 });
    void previous?.close();
    probes ??= startProbes();
  }
  return awaitProbeSuccess();
}

process.on('message', async (request: CheckerRequest) => process.send?.(await handleRequest(request)));
