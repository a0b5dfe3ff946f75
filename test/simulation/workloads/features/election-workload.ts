/** Workload of candidates that campaign, write with their fencing token, resign and are deposed, and of observers. */
import type { Cluster, Leadership } from '../../../../protocol/client/types.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { ALLOWED_ERRORS } from '../../checkers/allowed-errors.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { checkLeaderWrites, KnownLeaders, type LeaderWrite } from '../../checkers/features/election-check.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { ClientWorkload } from '../workload-runner.js';
import type { FeatureContext } from './context.js';

/** The leaders of each election write to the queue with the same name. */
const ELECTIONS = ['scheduler', 'janitor'] as const;
type ElectionName = (typeof ELECTIONS)[number];

const CAMPAIGN_ERRORS = ['WOULD_BLOCK', 'LOCK_TIMEOUT', 'LOCK_LOST'];
const RUN_LIFETIME_MS_MAX = 8000;
const POLL_INTERVAL_MS = 100;

interface CandidateValue {
  readonly candidate: number;
}

interface Observer {
  readonly client: Cluster;
  readonly election: ElectionName;
  /** The token of the last leader that the observer yielded: 0 for no leader, and undefined before the first. */
  token: number | undefined;
}

export class ElectionWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 6;
  readonly #context: FeatureContext;
  readonly #leaders = { scheduler: new KnownLeaders('scheduler'), janitor: new KnownLeaders('janitor') };
  /** The observers of live clients, by client and election. They run until their client is killed. */
  readonly #observers = new Map<string, Observer>();
  /** The clients and elections whose `lead` function is running. */
  readonly #leading = new Set<string>();
  #candidateCount = 0;
  /** A violation that was detected outside an action. */
  #violation: unknown;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    const election = dice.pick(ELECTIONS);
    const roll = dice.fraction();
    if (roll < 0.1 && !this.#observers.has(keyOf(client, election))) this.#observe(client, election);
    if (roll < 0.15) return this.#campaign(client, election);
    if (roll < 0.18) return this.#run(client, election);
    if (roll < 0.22)
      return this.#context.call(client, `revoke ${election}`, (options) =>
        client.command('lock.revoke', [election, 0], options),
      );
    return this.#readLeader(client, election);
  }

  runWithLongTimeout(client: Cluster): Promise<unknown> {
    return this.#run(client, ELECTIONS[0]);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#readLeader(client, ELECTIONS[0], timeout_ms);
  }

  onClientKilled(client: Cluster): void {
    for (const election of ELECTIONS) this.#observers.delete(keyOf(client, election));
  }

  /** No earlier candidate may still lead, and every observer must see a final leader and then its resignation. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    for (const election of ELECTIONS) {
      const leadership = await client.election(election).campaign(this.#nextValue(), { wait_ms: timeout_ms });
      await this.#awaitObservers(election, leadership.token, timeout_ms);
      await leadership.resign();
      await this.#awaitObservers(election, 0, timeout_ms);
    }
  }

  check(): void {
    if (this.#violation !== undefined) throw this.#violation;
    for (const election of ELECTIONS) {
      const writes = this.#context
        .completedCommands(this.#context.groupOf(election))
        .filter(({ operation, name }) => operation === 'queue.enqueue' && name === election)
        .map(({ argument }) => decode((argument as [Buffer])[0]) as LeaderWrite);
      this.#context.recordCoverage('write of a new leader', checkLeaderWrites(election, writes));
    }
  }

  #nextValue(): CandidateValue {
    return { candidate: ++this.#candidateCount };
  }

  async #awaitObservers(election: ElectionName, token: number, timeout_ms: number): Promise<void> {
    const { time } = this.#context.cluster;
    const deadline = time.now() + timeout_ms;
    for (;;) {
      const observers = [...this.#observers.values()].filter((observer) => observer.election === election);
      const behind = observers.find((observer) => observer.token !== token);
      if (behind === undefined) return this.#context.recordCoverage('converged observer', observers.length);
      if (time.now() > deadline)
        throw new InvariantViolation(
          `Elections: ${behind.client.clientId} still observes token ${behind.token} of ${election}, not ${token}`,
        );
      await this.#context.sleep(POLL_INTERVAL_MS);
    }
  }

  #observe(client: Cluster, election: ElectionName): void {
    const observer: Observer = { client, election, token: undefined };
    this.#observers.set(keyOf(client, election), observer);
    const follow = async () => {
      let token_min = this.#leaders[election].highestToken;
      for await (const leader of client.election(election).observe()) {
        observer.token = leader?.token ?? 0;
        if (leader === undefined) continue;
        this.#leaders[election].record(leader, token_min);
        token_min = leader.token + 1;
        this.#context.recordCoverage('observed leader');
      }
    };
    follow().catch((error: unknown) => {
      this.#observers.delete(keyOf(client, election));
      const isStartFailure = observer.token === undefined && error instanceof ConcordError;
      if (!isStartFailure || !ALLOWED_ERRORS.has(error.code)) this.#violation ??= error;
    });
  }

  async #readLeader(client: Cluster, election: ElectionName, timeout_ms?: number): Promise<string> {
    const { highestToken } = this.#leaders[election];
    const { code, value: leader } = await this.#context.call(
      client,
      `leader of ${election}`,
      (options) => client.election(election).leader(options),
      { timeout_ms },
    );
    if (leader === undefined) return code;
    this.#leaders[election].record(leader, highestToken);
    this.#context.recordCoverage('read leader');
    return code;
  }

  async #campaign(client: Cluster, election: ElectionName): Promise<void> {
    const wait_ms = this.#context.dice.pick([0, 500, 3000]);
    const { value: leadership } = await this.#context.call(
      client,
      `campaign for ${election}`,
      (options) => client.election<CandidateValue>(election).campaign(this.#nextValue(), { ...options, wait_ms }),
      { wait_ms, allowed: CAMPAIGN_ERRORS },
    );
    if (leadership === undefined) return;
    await this.#lead(client, election, leadership);
    await this.#context.call(client, `resign from ${election}`, (options) => leadership.resign(options));
  }

  async #run(client: Cluster, election: ElectionName): Promise<void> {
    const context = this.#context;
    const key = keyOf(client, election);
    const stop = new AbortController();
    context.cluster.processOf(client.clientId).after(context.dice.fraction() * RUN_LIFETIME_MS_MAX, () => stop.abort());
    let wasLost = false;
    const lead = async (leadership: Leadership<CandidateValue>) => {
      if (this.#leading.has(key)) throw new InvariantViolation(`Elections: two functions of ${key} overlap`);
      if (wasLost) context.recordCoverage('run that leads again after a loss');
      this.#leading.add(key);
      while (!leadership.signal.aborted) await this.#lead(client, election, leadership);
      wasLost = true;
      this.#leading.delete(key);
    };
    const onError = (error: unknown) => {
      if (!(error instanceof ConcordError && ALLOWED_ERRORS.has(error.code))) this.#violation ??= error;
    };
    await client.election<CandidateValue>(election).run(this.#nextValue(), lead, { signal: stop.signal, onError });
  }

  /** Writes without checking the signal, as a leader does that was paused after its check. */
  async #lead(
    client: Cluster,
    election: ElectionName,
    { value, token, fence }: Leadership<CandidateValue>,
  ): Promise<void> {
    const context = this.#context;
    this.#leaders[election].record({ value, token, clientId: client.clientId }, 0);
    await context.sleep(context.dice.pick([0, 20, 600]), client);
    const body = encode({ token, ...value } satisfies LeaderWrite);
    const { code } = await context.call(
      client,
      `write as ${fence}`,
      (options) => client.command('queue.enqueue', [body], { ...options, queue: election, fence }),
      { allowed: ['FENCED'] },
    );
    if (code === 'FENCED') context.recordCoverage('rejected write of a former leader');
  }
}

function keyOf(client: Cluster, election: string): string {
  return `${client.clientId} for ${election}`;
}
