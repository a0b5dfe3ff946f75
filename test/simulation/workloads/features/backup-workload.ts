/**
 * Workload that writes to every shard and takes backups during faults. At the end, it restores a backup and verifies
 * it.
 */
import { LastBackup } from '../../../../node/services/backups/last-backup.js';
import { listUsers } from '../../../../protocol/client/admin/listings.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { ALLOWED_ERRORS } from '../../checkers/allowed-errors.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { checkRestoredPrefix } from '../../checkers/features/backup-check.js';
import { RestoredCluster } from '../../checkers/features/restored-cluster.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import { takeBackup } from '../../cluster/backup.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

/** These queue names hash to different shards, if the cluster has enough shards. */
const QUEUE_NAMES = ['default', 'd', 'b', 'e'] as const;
const QUEUE_SETTINGS = { rate: 7, keep_ms: 60_000, concurrency: 3 };
const LOCK_NAME = 'guard';
const KEY_PREFIX = 'write:';
/**
 * Errors that a backup request may return. INVALID means that the node dropped the backup, because it restarted or
 * waited too long for the next request.
 */
const ALLOWED_BACKUP_ERRORS: ReadonlySet<string> = new Set([...ALLOWED_ERRORS, 'INVALID']);

interface CompletedBackup {
  readonly bytes: Buffer;
  /** The writes that were acknowledged before the backup began. */
  readonly acknowledgedWrites: ReadonlySet<number>;
}

export class BackupWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 16;
  readonly #context: FeatureContext;
  readonly #acknowledgedWrites = new Set<number>();
  readonly #backups: CompletedBackup[] = [];
  /** The fencing tokens of the original cluster, oldest first. */
  readonly #fences: string[] = [];
  #writeCount = 0;
  /** True once the cluster has acknowledged a `backup.done`. */
  #isBackupRecorded = false;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
  }

  async prepare(client: Cluster): Promise<void> {
    await client.queue('configured').settings(QUEUE_SETTINGS);
    await client.queue('configured').schedule('nightly', 0, { cron: '0 3 * * *' });
    await client.command('user.set', ['ann', [['read', 'all', '']], 0, null, 0]);
    await this.#writeFenced(client);
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const roll = this.#context.dice.fraction();
    if (roll < 0.005) return this.#backUp(client);
    return roll < 0.05 ? this.#writeFenced(client) : this.#write(client);
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.#write(client, LONG_TIMEOUT_MS);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#write(client, timeout_ms);
  }

  /** Retries until a backup has completed, which must be possible on a healthy cluster. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    const { time } = this.#context.cluster;
    const deadline = time.now() + timeout_ms;
    while (this.#backups.length === 0) {
      if (time.now() > deadline) throw new InvariantViolation('Backup: a healthy cluster does not complete a backup');
      await this.#backUp(client);
      await this.#context.sleep(1000);
    }
  }

  async check(): Promise<void> {
    const { cluster, dice } = this.#context;
    for (const id of this.#isBackupRecorded ? cluster.leaders(COORDINATION_GROUP) : [])
      if (cluster.replica(id, COORDINATION_GROUP)?.machine.service(LastBackup)?.time === 0)
        throw new InvariantViolation(`Backup: ${id} has lost the time of the last backup`);
    const backup = this.#backups[dice.below(this.#backups.length)];
    if (backup === undefined) return;
    const restored = await RestoredCluster.from(cluster, backup.bytes);
    await restored.until(() => restored.groups.every((group) => restored.leaders(group).length > 0), 10_000);
    const client = await restored.result(restored.client('auditor'));
    await restored.result(this.#checkWrites(client, backup));
    await restored.result(checkConfiguration(client));
    await restored.result(this.#checkFences(client));
    this.#context.recordCoverage('restored backup');
  }

  async #write(client: Cluster, timeout_ms?: number, fenced?: { readonly fence: string }): Promise<string> {
    const context = this.#context;
    const value = this.#writeCount++;
    const queue = context.dice.happens(0.8) ? context.dice.pick(QUEUE_NAMES) : undefined;
    const write = (options: { readonly timeout_ms: number }): Promise<unknown> =>
      queue === undefined
        ? client.cache().set(`${KEY_PREFIX}${value}`, value, { ...options, ...fenced, durability: 'quorum' })
        : client.queue(queue).enqueue(value, { ...options, ...fenced });
    const callLimits = { timeout_ms, allowed: fenced === undefined ? [] : ['FENCED'] };
    const { code } = await context.call(client, `write ${value} to ${queue ?? 'a key'}`, write, callLimits);
    if (code === 'ok') this.#acknowledgedWrites.add(value);
    return code;
  }

  async #writeFenced(client: Cluster): Promise<void> {
    const { value: lock } = await this.#context.call(
      client,
      `acquire ${LOCK_NAME}`,
      (options) => client.lock(LOCK_NAME).acquire({ ...options, wait_ms: 0, hold_ms: 500 }),
      { allowed: ['WOULD_BLOCK', 'LOCK_LOST'] },
    );
    if (lock === undefined) return;
    this.#fences.push(lock.fence);
    await this.#write(client, undefined, { fence: lock.fence });
  }

  async #backUp(client: Cluster): Promise<void> {
    const { cluster } = this.#context;
    const acknowledgedWrites = new Set(this.#acknowledgedWrites);
    let bytes: Buffer;
    try {
      bytes = await takeBackup(client, cluster.groups);
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      if (!ALLOWED_BACKUP_ERRORS.has(error.code) && error.code !== 'UNKNOWN_NODE')
        throw new InvariantViolation(`Backup: ${client.clientId} failed with ${error.code}: ${error.message}`);
      return cluster.note(`the backup of ${client.clientId} fails with ${error.code}`);
    }
    cluster.note(`${client.clientId} has a backup with at least ${acknowledgedWrites.size} writes`);
    this.#backups.push({ bytes, acknowledgedWrites });
    const { code } = await this.#context.call(client, 'record a backup', (options) =>
      client.command('backup.done', [Math.floor(cluster.wallTime)], options),
    );
    this.#isBackupRecorded ||= code === 'ok';
  }

  async #checkWrites(client: Cluster, { acknowledgedWrites }: CompletedBackup): Promise<void> {
    const context = this.#context;
    const restored: (readonly [name: string, write: number])[] = [];
    for (const queue of QUEUE_NAMES)
      for (let page = await client.queue<number>(queue).peek({ n: 1000 }); page.length > 0;) {
        restored.push(...page.map(({ body }) => [queue, body] as const));
        page = await client.queue<number>(queue).peek({ n: 1000, after: page.at(-1) as (typeof page)[number] });
      }
    for await (const key of client.cache().keys(KEY_PREFIX))
      restored.push([key, Number(await client.cache().get(key))]);
    for (const group of context.cluster.groups.slice(1)) {
      const logged = context.completedCommands(group).flatMap(({ operation, name, argument }) => {
        const isWrite = operation === 'queue.enqueue' || (operation === 'line.write' && name.startsWith(KEY_PREFIX));
        return isWrite && argument[0] !== null ? [Number(decode(argument[0]))] : [];
      });
      const restoredInShard = restored.filter(([name]) => context.groupOf(name) === group).map(([, write]) => write);
      checkRestoredPrefix(group, logged, acknowledgedWrites, restoredInShard);
    }
  }

  /**
   * Checks that the restored cluster rejects old fencing tokens. The newest is the hardest case, because it can
   * postdate the backup.
   */
  async #checkFences(client: Cluster): Promise<void> {
    for (const fence of [...this.#fences.slice(0, 1), ...this.#fences.slice(-1)])
      for (const queue of QUEUE_NAMES) {
        const code = await client
          .queue(queue)
          .enqueue(0, { fence })
          .then(
            () => 'ok',
            (error: ConcordError) => error.code,
          );
        if (code !== 'FENCED')
          throw new InvariantViolation(`Backup: a write with the old token ${fence} returned ${code}, expected FENCED`);
        this.#context.recordCoverage('fencing token from before a restore');
      }
    const { fence } = await client.lock(LOCK_NAME).acquire();
    for (const queue of QUEUE_NAMES) await client.queue(queue).enqueue(0, { fence });
  }
}

/**
 * Checks that the restored cluster has one member and everything that `prepare` created.
 * @throws InvariantViolation
 */
async function checkConfiguration(client: Cluster): Promise<void> {
  const { rate, keep_ms, concurrency } = await client.queue('configured').settings();
  const schedules = (await client.queue('configured').schedules()).map(({ name }) => name);
  const users = (await listUsers(client)).rows.map(([name]) => name);
  const [members] = (await client.read('member.page', ['', 100])).value as [unknown[], boolean];
  const actual = JSON.stringify([{ rate, keep_ms, concurrency }, schedules, users, members.length]);
  const expected = JSON.stringify([QUEUE_SETTINGS, ['nightly'], ['ann'], 1]);
  if (actual !== expected)
    throw new InvariantViolation(`Backup: the restored cluster has ${actual}, expected ${expected}`);
}
