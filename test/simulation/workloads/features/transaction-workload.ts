/**
 * Workload of transfers between accounts that caches own and share. Each transfer produces a job. A worker books the
 * job: in one transaction, it acknowledges the job, counts it and copies it to a ledger.
 */
import type { CallOptions, Cluster, Message, Transaction } from '../../../../protocol/client/types.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { type CallFate, checkLedger, fateOf, sumOf, type Transfer } from '../../checkers/features/transaction-check.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureCallOutcome, type FeatureContext, LONG_TIMEOUT_MS } from './context.js';
import { ALLOW_UNKNOWN_NODE, CounterWorkload } from './counter-workload.js';

const ACCOUNTS = ['a{bank}', 'b{bank}', 'c{bank}', 'd{bank}', 'e{bank}', 'f{bank}'] as const;
const INITIAL_BALANCE = 100;
const JOB_QUEUE = 'transfers{bank}';
const LEDGER_QUEUE = 'ledger{bank}';
const BOOKED_COUNT_KEY = 'booked{bank}';
const TRANSACTION_ERRORS = ['CONFLICT', 'STALE_RECEIPT', 'NOT_FOUND'];
/** Short enough for a job to be delivered again while its first worker is still booking it. */
const VISIBILITY_MS = 500;
const CANCELLED_CALL_SHARE = 0.15;
const WORKER_LIFETIME_MS_MAX = 5000;
const POLL_INTERVAL_MS = 100;

export class TransactionWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 6;
  readonly #context: FeatureContext;
  readonly #counters: CounterWorkload;
  /** The fate of each transfer, by ID. */
  readonly #fates: CallFate[] = [];
  /** The highest version that a transaction has returned, by account. No later read may return a lower one. */
  readonly #committedVersions = new Map<string, number>();
  readonly #workers = new Set<Cluster>();

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
    this.#counters = new CounterWorkload(context);
  }

  async prepare(client: Cluster): Promise<void> {
    await client.queue(JOB_QUEUE).settings({ max_deliver: 0 });
    await client.transaction({ set: ACCOUNTS.map((key) => ({ key, value: INITIAL_BALANCE })) });
    await this.#counters.prepare(client);
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const roll = this.#context.dice.fraction();
    if (roll < 0.1) return this.#transferInFunction(client);
    if (roll < 0.22) return this.#transferWithChecks(client);
    if (roll < 0.24) return this.#audit(client);
    if (roll < 0.3) return this.#consumeAndBook(client);
    if (roll < 0.305 && !this.#workers.has(client)) return this.#runWorker(client);
    if (roll < 0.4) return this.#takeOwnership(client);
    if (roll < 0.7) return this.#readAccount(client, this.#context.dice.pick(ACCOUNTS));
    return this.#counters.runRandomAction(client);
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.#transferInFunction(client, LONG_TIMEOUT_MS);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#transferInFunction(client, timeout_ms);
  }

  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    // Waiting transactions must end without the help of new requests for their keys.
    await this.#repeatUntil('transactions still wait', timeout_ms, async () => this.#waitingBytes() === 0);
    const jobs = client.queue<Transfer>(JOB_QUEUE);
    await this.#repeatUntil('jobs remain', timeout_ms, async () => {
      const messages = await jobs.consume({ n: 500, visibility_ms: timeout_ms });
      await client.transaction((transaction) => book(transaction, messages));
      const { ready, delayed, taken } = await jobs.counts();
      return ready + delayed + taken === 0;
    });
    const ledger: Transfer[] = [];
    await this.#repeatUntil('the ledger does not end', timeout_ms, async () => {
      const messages = await client.queue<Transfer>(LEDGER_QUEUE).consume({ n: 1000, visibility_ms: timeout_ms });
      ledger.push(...messages.map(({ body }) => body));
      await Promise.all(messages.map((message) => message.ack()));
      return (await client.queue(LEDGER_QUEUE).size()) === 0;
    });
    const values = await client.cache<number>().getMany([...ACCOUNTS, BOOKED_COUNT_KEY]);
    checkLedger(this.#fates, ledger, new Map(ACCOUNTS.map((key) => [key, Number(values.get(key)) - INITIAL_BALANCE])));
    const bookedCount = values.get(BOOKED_COUNT_KEY) ?? 0;
    if (bookedCount !== ledger.length)
      throw new InvariantViolation(`Transactions: workers counted ${bookedCount} of ${ledger.length} jobs`);
    await this.#counters.drain(client);
  }

  check(): void {
    let waitingBytes = 0;
    this.#context.completedCommands(this.#context.groupOf(JOB_QUEUE), (_at, completed, machine) => {
      const held = machine.resourceUsage().transaction_waiting_bytes?.held ?? 0;
      const hasCommitted = completed.some(({ operation }) => operation === 'transaction.commit');
      if (held < waitingBytes)
        this.#context.recordCoverage(`waiting transaction that ${hasCommitted ? 'committed' : 'did not commit'}`);
      waitingBytes = held;
    });
    if (waitingBytes > 0) throw new InvariantViolation('Transactions: a transaction waits at the end of the log');
    this.#counters.check();
  }

  #waitingBytes(): number {
    const { cluster } = this.#context;
    const group = this.#context.groupOf(JOB_QUEUE);
    const usages = cluster.leaders(group).map((id) => cluster.replica(id, group)?.machine.resourceUsage());
    return sumOf(usages.map((usage) => usage?.transaction_waiting_bytes?.held ?? 0));
  }

  async #repeatUntil(problem: string, timeout_ms: number, isDone: () => Promise<boolean>): Promise<void> {
    const { time } = this.#context.cluster;
    const deadline = time.now() + timeout_ms;
    while (!(await isDone())) {
      if (time.now() > deadline) throw new InvariantViolation(`Transactions: ${problem} after all faults have ended`);
      await this.#context.sleep(POLL_INTERVAL_MS);
    }
  }

  /** Makes a checked call. Cancels some of the calls that have no `timeout_ms`. */
  #transact<T>(
    client: Cluster,
    description: string,
    run: (options: CallOptions) => Promise<T>,
    timeout_ms?: number,
  ): Promise<FeatureCallOutcome<T>> {
    const { dice, cluster } = this.#context;
    const cancel = new AbortController();
    if (timeout_ms === undefined && dice.happens(CANCELLED_CALL_SHARE))
      cluster.processOf(client.clientId).after(dice.between(0, 300), () => cancel.abort());
    return this.#context.call(client, description, (options) => run({ ...options, signal: cancel.signal }), {
      timeout_ms,
      allowed: TRANSACTION_ERRORS,
    });
  }

  #createTransfer(): Transfer {
    const { dice } = this.#context;
    const from = dice.pick(ACCOUNTS);
    const to = dice.pick(ACCOUNTS.filter((account) => account !== from) as [typeof from]);
    return { id: this.#fates.push('unknown') - 1, from, to, amount: 1 + dice.below(20) };
  }

  #recordFate({ id }: Transfer, outcome: FeatureCallOutcome<unknown>, form: string): void {
    this.#fates[id] = fateOf(outcome);
    if (outcome.code === 'ok') this.#context.recordCoverage(`transfer ${form}`);
    if (outcome.code === 'CANCELLED') this.#context.recordCoverage('cancelled transfer');
  }

  async #transferInFunction(client: Cluster, timeout_ms?: number): Promise<string> {
    const transfer = this.#createTransfer();
    const { id, from, to, amount } = transfer;
    const move = async (transaction: Transaction) => {
      const balances = await Promise.all([from, to].map((key) => transaction.get<number>(key)));
      transaction.set(from, Number(balances[0]) - amount);
      transaction.set(to, Number(balances[1]) + amount);
      transaction.produce(JOB_QUEUE, transfer);
    };
    const run = (options: CallOptions) => client.transaction(move, options);
    const outcome = await this.#transact(client, `transfer ${id}`, run, timeout_ms);
    this.#recordFate(transfer, outcome, 'in a function');
    return outcome.code;
  }

  /** Reads through caches, whose copies the transaction must then recall. */
  async #transferWithChecks(client: Cluster): Promise<void> {
    const transfer = this.#createTransfer();
    const { id, from, to, amount } = transfer;
    this.#fates[id] = 'rejected';
    const [source, target] = await Promise.all([this.#readAccount(client, from), this.#readAccount(client, to)]);
    if (source === undefined || target === undefined) return;
    const spec = {
      check: [
        { key: from, version: source.version },
        { key: to, value: target.value },
      ],
      set: [
        { key: from, value: source.value - amount },
        { key: to, value: target.value + amount },
      ],
      produce: [{ queue: JOB_QUEUE, body: transfer }],
    };
    this.#fates[id] = 'unknown';
    const outcome = await this.#transact(client, `transfer ${id}`, (options) => client.transaction(spec, options));
    this.#recordFate(transfer, outcome, 'with checks');
    for (const [i, key] of [from, to].entries())
      this.#committedVersions.set(
        key,
        Math.max(this.#committedVersions.get(key) ?? 0, outcome.value?.versions[i] ?? 0),
      );
  }

  async #readAccount(client: Cluster, key: string) {
    const { dice, cluster } = this.#context;
    const version_min = this.#committedVersions.get(key) ?? 0;
    const node = dice.happens(0.5) ? dice.pick(cluster.ids as [string]) : undefined;
    const { code, value: entry } = await this.#context.call(
      client,
      `read ${key} at ${node ?? 'the near cache'}`,
      (options) =>
        node === undefined
          ? client.nearCache<number>().entry(key, options)
          : client.cache<number>().entry(key, { ...options, node }),
      ALLOW_UNKNOWN_NODE,
    );
    if (code === 'ok' && (entry === undefined || entry.version < version_min))
      throw new InvariantViolation(
        `Transactions: a cache returned version ${entry?.version} of ${key} after version ${version_min} was committed`,
      );
    return entry;
  }

  /** Adding 0 makes a node's cache the owner of a modified account, and keeps the sum. */
  #takeOwnership(client: Cluster): Promise<unknown> {
    const { dice, cluster } = this.#context;
    const [key, node] = [dice.pick(ACCOUNTS), dice.pick(cluster.ids as [string])];
    const option = this.#context.durabilities.optionFor('memory');
    const touch = (options: CallOptions) => client.cache().increment(key, 0, { ...options, ...option, node });
    return this.#context.call(client, `own ${key} at ${node}`, touch, ALLOW_UNKNOWN_NODE);
  }

  async #audit(client: Cluster): Promise<void> {
    const add = async (transaction: Transaction) =>
      sumOf((await Promise.all(ACCOUNTS.map((key) => transaction.get(key)))).map(Number));
    const { value: sum } = await this.#transact(client, 'audit', (options) => client.transaction(add, options));
    if (sum === undefined) return;
    if (sum !== ACCOUNTS.length * INITIAL_BALANCE)
      throw new InvariantViolation(`Transactions: the sum of the accounts has changed to ${sum}`);
    this.#context.recordCoverage('sum of the accounts');
  }

  async #consumeAndBook(client: Cluster): Promise<void> {
    const context = this.#context;
    const { value: messages = [] } = await context.call(client, 'consume', (options) =>
      client.queue<Transfer>(JOB_QUEUE).consume({ ...options, n: 2, visibility_ms: VISIBILITY_MS }),
    );
    if (messages.length === 0) return;
    await context.sleep(context.dice.pick([0, 0, 3 * VISIBILITY_MS]), client);
    const { code } = await this.#transact(client, `book ${messages.map(({ id }) => id)}`, (options) =>
      client.transaction((transaction) => book(transaction, messages), options),
    );
    if (code === 'ok') context.recordCoverage('booked message');
    if (code === 'STALE_RECEIPT' || code === 'NOT_FOUND') context.recordCoverage('booking with a stale receipt');
  }

  async #runWorker(client: Cluster): Promise<void> {
    const context = this.#context;
    this.#workers.add(client);
    const worker = client.queue<Transfer>(JOB_QUEUE).work(
      async (_, task) => {
        await client.transaction((transaction) => book(transaction, [task]));
        context.recordCoverage('booked task');
      },
      { signals: false, onFailure() {} },
    );
    await context.sleep(context.dice.fraction() * WORKER_LIFETIME_MS_MAX, client);
    await worker.close();
    this.#workers.delete(client);
  }
}

async function book(transaction: Transaction, messages: readonly Message<Transfer>[]): Promise<void> {
  transaction.set(BOOKED_COUNT_KEY, ((await transaction.get<number>(BOOKED_COUNT_KEY)) ?? 0) + messages.length);
  for (const message of messages) {
    transaction.ack(message);
    transaction.produce(LEDGER_QUEUE, message.body);
  }
}
