/** Clients that log in as users, while an operator changes their permissions, removes them and creates them again. */
import type { Node } from '../../../node/node.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { decode } from '../../../protocol/codec.js';
import type { ClientIdentity } from '../../../protocol/env.js';
import { COORDINATION_GROUP } from '../../../protocol/groups.js';
import type { Permission } from '../../../protocol/rights.js';
import { hashSecret } from '../../../protocol/secret.js';
import { packPermissions, unpackPermissions } from '../../../protocol/services/users.js';
import type { Calls } from '../calls.js';
import { BrokenPromise } from '../promise.js';
import type { Work } from '../workload.js';
import { type Attempt, checkAttempt, type Grant } from './access-check.js';
import { type FeatureContext, PATIENT_MS } from './context.js';

const USERS = ['ann', 'bob'] as const;
type Resource = Omit<Permission, 'level'>;
const RESOURCES: readonly [Resource, ...Resource[]] = [
  { kind: 'queue', names: 'mail' },
  { kind: 'queue', names: 'jobs' },
  { kind: 'key', names: 'conf' },
];
/** Users wait at this queue. Only the operator sends to it, after each change, so that it is mostly empty. */
const INBOX: Permission = { level: 'write', kind: 'queue', names: 'inbox' };
/** The probability that an action waits at INBOX. */
const WAITS = 0.05;
const WAIT_MS = 3000;
/** The probability that an action is a change by the operator. */
const CHANGES = 0.03;

/** For each node, the highest index of `c` that it has ever applied. */
type Progress = ReadonlyMap<string, number>;

export class UserWork implements Work {
  readonly calls: Calls;
  readonly atOnce_max = 16;
  kill: (client: Cluster) => void = () => {};
  readonly #context: FeatureContext;
  readonly #logins = new Map<string, { readonly user: string; readonly progress: Progress }>();
  readonly #attempts: (Attempt & { readonly user: string })[] = [];
  /** The values of writes that failed with a definite error. */
  readonly #rejected = new Set<number>();
  readonly #progress = new Map<string, number>();
  /** For each node, the simulated time at which it last ran. */
  readonly #ranAt = new Map<string, number>();
  /** For each message in INBOX, the time and the progress of the nodes before it was sent. */
  readonly #sent = new Map<unknown, readonly [began: number, progress: Progress]>();
  /** Users whose removal was ever requested. */
  readonly #removed = new Set<string>();
  #operator: Cluster | undefined;
  #values = 0;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
    context.cluster.network.hasCertificates = true;
  }

  async prepare(client: Cluster): Promise<void> {
    this.#operator = client;
    for (const user of USERS) await this.#grant(client, user, PATIENT_MS);
  }

  identityOf(client: string): ClientIdentity {
    const user = this.#context.dice.one(USERS);
    this.#logins.set(client, { user, progress: new Map(this.#progress) });
    return { user, secret: () => Buffer.from(secretOf(user)), trust: null };
  }

  isDismissed(client: string): boolean {
    return this.#removed.has(this.#logins.get(client)?.user ?? '');
  }

  looked({ groups }: Node, id: string): void {
    this.#progress.set(id, Math.max(this.#progress.get(id) ?? 0, groups.coordination.applied));
    this.#ranAt.set(id, this.#context.cluster.time.now());
  }

  act(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    if (this.#operator !== undefined && dice.happens(CHANGES)) return this.#change(this.#operator);
    if (dice.happens(WAITS)) return this.#attempt(client, INBOX);
    return this.#attempt(client, { ...dice.one(RESOURCES), level: dice.one(['read', 'write']) });
  }

  actPatiently(client: Cluster): Promise<unknown> {
    return this.#attempt(client, { ...RESOURCES[0], level: 'write' }, PATIENT_MS);
  }

  serve(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#grant(client, USERS[0], timeout_ms);
  }

  async drain(client: Cluster): Promise<void> {
    for (const { kind, names } of RESOURCES) if (kind === 'queue') await client.queue(names).purge();
    while ((await client.command('queue.dequeue', [0], { queue: INBOX.names })).value !== null);
  }

  check(): void {
    const context = this.#context;
    const grants = new Map<string, Grant[]>(USERS.map((user) => [user, []]));
    const answers = context.cluster.groups.flatMap((group) => context.answers(group));
    for (const { operation, name, argument, result, at } of answers) {
      const { index } = at;
      if (operation === 'user.set') grants.get(argument[0])?.push({ index, rights: unpackPermissions(result[0]) });
      if (operation === 'user.remove') grants.get(argument[0])?.push({ index, rights: null });
      if (!RESOURCES.some(({ names }) => names === name)) continue;
      const written = operation === 'queue.enqueue' || operation === 'line.write' ? argument[0] : null;
      if (written !== null && this.#rejected.has(Number(decode(written))))
        throw new BrokenPromise(`Permissions: write ${decode(written)} failed with a definite error, but took effect`);
    }
    for (const attempt of this.#attempts) {
      if (checkAttempt(grants.get(attempt.user) ?? [], attempt))
        context.exercised(attempt.code === 'ok' ? 'permitted request' : 'request after a revocation');
      if (attempt.sentFrom) context.exercised('message for a waiting user');
    }
  }

  async #change(operator: Cluster): Promise<void> {
    const context = this.#context;
    const user = context.dice.one(USERS);
    if (context.dice.happens(0.1)) {
      this.#removed.add(user);
      await context.call(operator, `remove ${user}`, (options) => operator.command('user.remove', [user], options));
      await context.pause(context.dice.between(100, 2000));
    }
    await this.#grant(operator, user);
    await context.pause(context.dice.between(0, 300));
    const value = this.#values++;
    this.#sent.set(value, [context.cluster.time.now(), new Map(this.#progress)]);
    await context.call(operator, `send #${value}`, (options) => operator.queue(INBOX.names).enqueue(value, options));
  }

  async #grant(operator: Cluster, user: string, timeout_ms?: number): Promise<string> {
    const { dice } = this.#context;
    const draw = (resource: Resource): Permission[] =>
      dice.happens(0.2) ? [] : [{ ...resource, level: dice.one(['read', 'write', 'write']) }];
    const rights = packPermissions([...RESOURCES, INBOX].flatMap(draw));
    const { code } = await this.#context.call(
      operator,
      `permit ${user} ${rights.join(' ')}`,
      (options) => operator.command('user.set', [user, rights, 0, hashSecret(secretOf(user)), 0], options),
      { timeout_ms },
    );
    return code;
  }

  async #attempt(client: Cluster, need: Permission, timeout_ms?: number): Promise<void> {
    const context = this.#context;
    const { judge, time } = context.cluster;
    const login = this.#logins.get(client.clientId);
    if (login === undefined) throw new Error(`${client.clientId} has not logged in`);
    const { user } = login;
    const value = this.#values++;
    const what = `${user}: ${need.level} ${need.kind} ${need.names} #${value}`;
    const [began, progress] = [time.now(), new Map(this.#progress)];
    const terms = { timeout_ms, wait_ms: need === INBOX ? WAIT_MS : 0, allowed: ['FORBIDDEN', 'LOGIN_FAILED'] };
    const canWait = need === INBOX;
    let received: unknown;
    const wait = async ({ timeout_ms }: { readonly timeout_ms: number }) => {
      const options = { timeout_ms: timeout_ms + WAIT_MS, queue: INBOX.names };
      const message = (await client.command('queue.dequeue', [WAIT_MS], options)).value as [number, Buffer] | null;
      if (message !== null) received = decode(message[1]);
    };
    const { code, isRejected } = await context.call(
      client,
      what,
      (options) => (canWait ? wait(options) : use(client, need, value, options)),
      terms,
    );
    if (isRejected) this.#rejected.add(value);
    const from = this.#appliedEverywhere(began, progress);
    const sent = this.#sent.get(received);
    const sentFrom = sent === undefined ? 0 : this.#appliedEverywhere(...sent);
    const connectedFrom = Math.min(...[...this.#ranAt.keys()].map((id) => login.progress.get(id) ?? 0));
    this.#attempts.push({
      user,
      what,
      need,
      code,
      from,
      connectedFrom,
      to: judge.committed(COORDINATION_GROUP),
      canWait,
      sentFrom,
    });
    if (code === 'LOGIN_FAILED') this.kill(client);
  }

  /** The index of `c` that every node that has run since `began` had applied by then. */
  #appliedEverywhere(began: number, progress: Progress): number {
    const active = [...this.#ranAt].filter(([, at]) => at >= began);
    return Math.min(...active.map(([id]) => progress.get(id) ?? 0));
  }
}

function secretOf(user: string): string {
  return `${user}@sim/${user.padEnd(43, 'x')}`;
}

function use(
  client: Cluster,
  { level, kind, names }: Permission,
  value: number,
  options: { readonly timeout_ms: number },
): Promise<unknown> {
  if (kind === 'queue')
    return level === 'read' ? client.queue(names).size(options) : client.queue(names).enqueue(value, options);
  const cache = client.cache();
  return level === 'read' ? cache.get(names, options) : cache.set(names, value, { ...options, durability: 'quorum' });
}
