/**
 * Workload in which clients log in as users while an operator changes their permissions, removes them and recreates
 * them.
 */
import type { Node } from '../../../../node/process/server/node.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import type { ClientIdentity } from '../../../../protocol/platform/env.js';
import type { NameLevel, Permission } from '../../../../protocol/schema/primitives/permissions.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { packPermissions, unpackPermissions } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { type AccessAttempt, checkAccessAttempt, type PermissionGrant } from '../../checkers/features/access-check.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

const USERS = ['ann', 'bob'] as const;
type Resource = Omit<Permission, 'level'>;
const RESOURCES: readonly [Resource, ...Resource[]] = [
  { kind: 'queue', names: 'mail' },
  { kind: 'queue', names: 'jobs' },
  { kind: 'key', names: 'conf' },
];
/**
 * Permission for the queue on which users wait with blocking dequeues. The queue is mostly empty, because only the
 * operator enqueues to it, once after each permission change.
 */
const INBOX_PERMISSION: Permission = { level: 'consume', kind: 'queue', names: 'inbox' };
const MONITOR_PERMISSION: Permission = { level: 'monitor', kind: '', names: '' };
/** The levels that a user can have on one queue or key. A repeated entry is more likely. */
const QUEUE_GRANTS: readonly [NameLevel[], ...NameLevel[][]] = [
  [],
  ['read'],
  ['write'],
  ['write'],
  ['produce'],
  ['consume'],
  ['produce', 'consume'],
  ['read', 'produce', 'consume'],
];
const KEY_GRANTS: typeof QUEUE_GRANTS = [[], ['read'], ['write'], ['write']];
const MONITORING_CHANCE = 0.1;
const BLOCKING_DEQUEUE_CHANCE = 0.05;
const DEQUEUE_WAIT_MS = 3000;
const PERMISSION_CHANGE_CHANCE = 0.03;

/** For each node, the highest log index of the coordination group that the node has ever applied. */
type AppliedIndexes = ReadonlyMap<string, number>;

export class UserWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 16;
  killClient: (client: Cluster) => void = () => {};
  readonly #context: FeatureContext;
  readonly #loginByClient = new Map<string, { readonly user: string; readonly progress: AppliedIndexes }>();
  readonly #attempts: (AccessAttempt & { readonly user: string })[] = [];
  /** The values of writes that failed with a definite error. */
  readonly #rejectedWrites = new Set<number>();
  readonly #appliedIndexes = new Map<string, number>();
  /** For each node, the simulated time at which it last ran. */
  readonly #lastRunAtByNode = new Map<string, number>();
  /** For each message sent to the inbox queue, the time and the nodes' applied indexes just before it was sent. */
  readonly #sendStateByMessage = new Map<unknown, readonly [startedAt: number, progress: AppliedIndexes]>();
  /** Users whose removal was ever requested. */
  readonly #removedUsers = new Set<string>();
  #operator: Cluster | undefined;
  #valueCount = 0;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
    context.cluster.network.hasCertificates = true;
  }

  async prepare(client: Cluster): Promise<void> {
    this.#operator = client;
    for (const user of USERS) await this.#grant(client, user, LONG_TIMEOUT_MS);
  }

  identityOf(client: string): ClientIdentity {
    const user = this.#context.dice.pick(USERS);
    this.#loginByClient.set(client, { user, progress: new Map(this.#appliedIndexes) });
    return { user, secret: () => Buffer.from(secretOf(user)), trust: null };
  }

  isUserRemoved(client: string): boolean {
    return this.#removedUsers.has(this.#loginByClient.get(client)?.user ?? '');
  }

  onNodeActivity({ groups }: Node, id: string): void {
    this.#appliedIndexes.set(id, Math.max(this.#appliedIndexes.get(id) ?? 0, groups.coordination.applied));
    this.#lastRunAtByNode.set(id, this.#context.cluster.time.now());
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    if (this.#operator !== undefined && dice.happens(PERMISSION_CHANGE_CHANCE))
      return this.#changePermissions(this.#operator);
    if (dice.happens(BLOCKING_DEQUEUE_CHANCE)) return this.#attemptAccess(client, INBOX_PERMISSION);
    if (dice.happens(MONITORING_CHANCE)) return this.#attemptAccess(client, MONITOR_PERMISSION);
    const resource = dice.pick(RESOURCES);
    const level = dice.pick<NameLevel>(
      resource.kind === 'queue' ? ['read', 'write', 'produce', 'consume'] : ['read', 'write'],
    );
    return this.#attemptAccess(client, { ...resource, level });
  }

  runWithLongTimeout(client: Cluster): Promise<unknown> {
    return this.#attemptAccess(client, { ...RESOURCES[0], level: 'produce' }, LONG_TIMEOUT_MS);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#grant(client, USERS[0], timeout_ms);
  }

  async drain(client: Cluster): Promise<void> {
    // A purge would hide messages from the check that each one is delivered.
    for (const { kind, names: queue } of [...RESOURCES, INBOX_PERMISSION])
      if (kind === 'queue') while ((await client.command('queue.dequeue', [0], { queue })).value !== null);
  }

  check(): void {
    const context = this.#context;
    const grants = new Map<string, PermissionGrant[]>(USERS.map((user) => [user, []]));
    const commands = context.cluster.groups.flatMap((group) => context.completedCommands(group));
    for (const { operation, name, argument, result, at } of commands) {
      const { index } = at;
      if (operation === 'user.set') grants.get(argument[0])?.push({ index, rights: unpackPermissions(result[0]) });
      if (operation === 'user.remove') grants.get(argument[0])?.push({ index, rights: null });
      if (!RESOURCES.some(({ names }) => names === name)) continue;
      const written = operation === 'queue.enqueue' || operation === 'line.write' ? argument[0] : null;
      if (written !== null && this.#rejectedWrites.has(Number(decode(written))))
        throw new InvariantViolation(
          `Permissions: write ${decode(written)} failed with a definite error, but took effect`,
        );
    }
    for (const attempt of this.#attempts) {
      if (checkAccessAttempt(grants.get(attempt.user) ?? [], attempt))
        context.recordCoverage(
          `${attempt.required.level} ${attempt.code === 'ok' ? 'with permission' : 'after a revocation'}`,
        );
      if (attempt.appliedIndexAtSend) context.recordCoverage('message for a waiting user');
    }
  }

  async #changePermissions(operator: Cluster): Promise<void> {
    const context = this.#context;
    const user = context.dice.pick(USERS);
    if (context.dice.happens(0.1)) {
      this.#removedUsers.add(user);
      await context.call(operator, `remove ${user}`, (options) => operator.command('user.remove', [user], options));
      await context.sleep(context.dice.between(100, 2000));
    }
    await this.#grant(operator, user);
    await context.sleep(context.dice.between(0, 300));
    const value = this.#valueCount++;
    this.#sendStateByMessage.set(value, [context.cluster.time.now(), new Map(this.#appliedIndexes)]);
    await context.call(operator, `send #${value}`, (options) =>
      operator.queue(INBOX_PERMISSION.names).enqueue(value, options),
    );
  }

  async #grant(operator: Cluster, user: string, timeout_ms?: number): Promise<string> {
    const { dice } = this.#context;
    const drawPermissions = (resource: Resource): Permission[] =>
      dice.pick(resource.kind === 'queue' ? QUEUE_GRANTS : KEY_GRANTS).map((level) => ({ ...resource, level }));
    const monitoring = dice.happens(0.5) ? [MONITOR_PERMISSION] : [];
    const rights = packPermissions([...[...RESOURCES, INBOX_PERMISSION].flatMap(drawPermissions), ...monitoring]);
    const { code } = await this.#context.call(
      operator,
      `permit ${user} ${rights.join(' ')}`,
      (options) => operator.command('user.set', [user, rights, 0, hashSecret(secretOf(user)), 0], options),
      { timeout_ms },
    );
    return code;
  }

  async #attemptAccess(client: Cluster, required: Permission, timeout_ms?: number): Promise<void> {
    const context = this.#context;
    const { raftChecker, time } = context.cluster;
    const login = this.#loginByClient.get(client.clientId);
    if (login === undefined) throw new Error(`${client.clientId} has not logged in`);
    const { user } = login;
    const value = this.#valueCount++;
    const description = `${user}: ${required.level} ${required.kind} ${required.names} #${value}`;
    const [startedAt, progress] = [time.now(), new Map(this.#appliedIndexes)];
    const callLimits = {
      timeout_ms,
      wait_ms: required === INBOX_PERMISSION ? DEQUEUE_WAIT_MS : 0,
      allowed: ['FORBIDDEN', 'LOGIN_FAILED'],
    };
    const isDequeue = required === INBOX_PERMISSION;
    let received: unknown;
    const wait = async ({ timeout_ms }: { readonly timeout_ms: number }) => {
      const options = { timeout_ms: timeout_ms + DEQUEUE_WAIT_MS, queue: INBOX_PERMISSION.names };
      const message = (await client.command('queue.dequeue', [DEQUEUE_WAIT_MS], options)).value as
        | [number, Buffer]
        | null;
      if (message !== null) received = decode(message[1]);
    };
    const { code, isRejected } = await context.call(
      client,
      description,
      (options) => (isDequeue ? wait(options) : accessResource(client, required, value, options)),
      callLimits,
    );
    if (isRejected) this.#rejectedWrites.add(value);
    const appliedIndexAtStart = this.#minAppliedIndex(startedAt, progress);
    const sent = this.#sendStateByMessage.get(received);
    const appliedIndexAtSend = sent === undefined ? 0 : this.#minAppliedIndex(...sent);
    const appliedIndexAtConnect = Math.min(
      ...[...this.#lastRunAtByNode.keys()].map((id) => login.progress.get(id) ?? 0),
    );
    this.#attempts.push({
      user,
      description,
      required,
      code,
      appliedIndexAtStart,
      appliedIndexAtConnect,
      commitIndexAtEnd: raftChecker.committed(COORDINATION_GROUP),
      // A write to a key waits in its shard until the caches have invalidated their copies.
      canWait: isDequeue || (required.kind === 'key' && required.level === 'write'),
      appliedIndexAtSend,
    });
    if (code === 'LOGIN_FAILED') this.killClient(client);
  }

  /** Returns the lowest index in `progress` among the nodes that have run since `startedAt`. */
  #minAppliedIndex(startedAt: number, progress: AppliedIndexes): number {
    const active = [...this.#lastRunAtByNode].filter(([, at]) => at >= startedAt);
    return Math.min(...active.map(([id]) => progress.get(id) ?? 0));
  }
}

export function secretOf(user: string): string {
  return `${user}@sim/${user.padEnd(43, 'x')}`;
}

function accessResource(
  client: Cluster,
  { level, kind, names }: Permission,
  value: number,
  options: { readonly timeout_ms: number },
): Promise<unknown> {
  if (level === 'monitor') return client.read('shard.map', [], options);
  if (kind === 'queue') {
    const queue = client.queue(names);
    if (level === 'produce') return queue.enqueue(value, options);
    if (level === 'consume') return client.command('queue.dequeue', [0], { ...options, queue: names });
    return level === 'read' ? queue.peek({ ...options, n: 1 }) : queue.resume(options);
  }
  const cache = client.cache();
  return level === 'read' ? cache.get(names, options) : cache.set(names, value, { ...options, durability: 'quorum' });
}
