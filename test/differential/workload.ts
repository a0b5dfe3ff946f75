/** Generates the steps of a run: requests, retries, housekeeping entries, clock steps, checkpoints and restarts. */
import { decodeEntry, type InternalEntry } from '../../node/engine/log-entries.js';
import {
  type DeclaredOperation,
  findOperation,
  OPERATIONS,
  type OperationName,
} from '../../protocol/schema/operations.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { BATCHABLE_WRITE_NAMES } from '../../protocol/schema/services/key-batches.js';
import { BATCHABLE_NAMES } from '../../protocol/schema/services/queues/queue-batches.js';
import { QUEUE_NAMING } from '../../protocol/schema/services/queues/queue-model.js';
import { ENVELOPE_FIELDS } from '../../protocol/wire/envelope.js';
import { repairArgument } from './argument-repairs.js';
import { formatValue } from './checks.js';
import {
  type ClientRequest,
  type ClientSession,
  declarationOf,
  type Exchange,
  encodeArgument,
  SimulatedClients,
} from './clients.js';
import { HousekeepingGenerator, NODE_IDS } from './housekeeping.js';
import type { RandomChoices } from './random-choices.js';
import type { ReplicaPair } from './replica-pair.js';
import {
  collectHints,
  type GeneratorOptions,
  numberLabelsOf,
  ValueGenerator,
  type ValueHint,
} from './value-generator.js';

/**
 * The operations and probabilities of one run. Mixes differ widely, because a feature that is always used hides the
 * bugs that occur without it.
 */
export interface WorkloadMix {
  /** The operations to pick from. An operation that is listed several times is picked more often. */
  readonly operations: readonly DeclaredOperation[];
  readonly names: readonly string[];
  readonly sessionCount: number;
  readonly boundaryChance: number;
  readonly unusualChance: number;
  readonly fenceChance: number;
  readonly contentionChance: number;
  readonly sessionEndChance: number;
  readonly clockStepChance: number;
  readonly restartChance: number;
  readonly clockSteps_ms: readonly number[];
}

const BATCH_CHANCE = 0.15;
const ATTEMPTS_PER_SEARCH_MAX = 12;
/** The largest clock jump to a deadline. It is limited because cluster time is stored in 48 bits. */
const CLOCK_JUMP_MS_MAX = 2 ** 33;

export class DifferentialWorkload {
  readonly clients: SimulatedClients;
  readonly valueGenerator: ValueGenerator;
  /** The names of the operations that have succeeded. */
  readonly succeededOperations = new Set<string>();
  readonly #random: RandomChoices;
  readonly #pair: ReplicaPair;
  readonly #mix: WorkloadMix;
  readonly #housekeeping: HousekeepingGenerator;
  readonly #housekeepingKinds: readonly InternalEntry['kind'][];
  /** Each operation's last successful request that had a non-empty result. The most recent comes last. */
  readonly #lastSuccessByOperation = new Map<DeclaredOperation, Exchange>();
  /** Maps each operation to the operation that it last followed successfully, for example an ack to a consume. */
  readonly #predecessorByOperation = new Map<DeclaredOperation, DeclaredOperation>();
  /**
   * Requests that blocked, or got a message whose receipt is unconfirmed. Repeating them from other sessions creates
   * contention.
   */
  readonly #contendedRequests: ClientRequest[] = [];

  constructor(random: RandomChoices, pair: ReplicaPair, mix: WorkloadMix) {
    this.#random = random;
    this.#pair = pair;
    this.#mix = mix;
    this.valueGenerator = new ValueGenerator(random);
    this.clients = new SimulatedClients(pair, (exchange) => this.#recordSuccess(exchange));
    this.#housekeeping = new HousekeepingGenerator(random, pair, this.clients);
    // Skipped time concerns only queues.
    const hasQueues = mix.operations.some(({ name }) => name.startsWith('queue.'));
    const kinds = Object.keys(this.#housekeeping.generators) as InternalEntry['kind'][];
    this.#housekeepingKinds = kinds.filter((kind) => hasQueues || kind !== 'skipped');
  }

  step(): void {
    const [random, mix] = [this.#random, this.#mix];
    if (random.chance(mix.clockStepChance)) this.#advanceClock();
    this.#maybeCheckpointOrRestart();
    const { sessions } = this.clients;
    if (sessions.length < mix.sessionCount) this.clients.openSession();
    if (sessions.length === 0) return;
    if (random.chance(mix.sessionEndChance))
      this.proposeHousekeeping(this.#pair.group === COORDINATION_GROUP ? 'expire' : 'sweep');
    else if (random.chance(0.08)) this.proposeHousekeeping(random.pick(this.#housekeepingKinds));
    else if (random.chance(0.12)) this.#retryCancelOrConfirm(random.pick(sessions));
    else if (this.#contendedRequests.length > 0 && random.chance(mix.contentionChance))
      this.clients.send({ ...random.pick(this.#contendedRequests), session: this.pickSession() }, random.chance(0.7));
    else {
      const declared = random.pick(mix.operations);
      if (batchOf(declared) !== undefined && random.chance(BATCH_CHANCE)) this.#sendBatch(declared);
      const isSearch =
        declared.operation.kind === 'command' && random.chance(this.#lastSuccessByOperation.has(declared) ? 0.1 : 0.3);
      this.findAcceptedRequest(declared, isSearch ? ATTEMPTS_PER_SEARCH_MAX : 1);
    }
  }

  /**
   * Sends variants of a request until one is accepted, and returns that variant. A variant that gets a new error
   * message has probably passed one more check, so the search continues from it. `adjust` is applied to every argument.
   */
  findAcceptedRequest(
    declared: DeclaredOperation,
    attempts = ATTEMPTS_PER_SEARCH_MAX,
    adjust = (argument: unknown) => argument,
  ): ClientRequest | undefined {
    const related = this.#pickRelatedExchange(declared);
    const options = this.generatorOptions(related);
    const seenErrors = new Set<string>();
    let best = this.#generateRequest(declared, related, options);
    for (let attempt = 0; attempt < attempts; attempt++) {
      const variant = () =>
        this.valueGenerator.mutate(declared.operation.argument, best.argument, { ...options, unusualChance: 0.6 });
      const request = { ...best, argument: adjust(attempt === 0 ? best.argument : variant()) };
      const before = this.#lastSuccessByOperation.get(declared);
      const outcome = this.clients.send(request, this.#random.chance(0.7), this.#pickSequence(declared));
      if (outcome?.form === 'pending' && !declared.operation.lasting?.includes('wait'))
        throw new Error(
          `${declared.name} waits, but does not declare \`lasting: ['wait']\`: revocation is not tested for it`,
        );
      if (outcome?.form === 'pending' || (outcome?.form === 'result' && outcome.isReserved))
        this.#contendedRequests.push(request);
      if (outcome?.form === 'pending' || this.#lastSuccessByOperation.get(declared) !== before) {
        if (related !== undefined) this.#predecessorByOperation.set(declared, related.declared);
        return request;
      }
      const message = outcome?.form === 'rejection' ? outcome.message : '';
      if (message === '' || !seenErrors.has(message)) best = request;
      seenErrors.add(message);
    }
    return undefined;
  }

  /** Sends a batch that starts with `first`. The generic generator would fill a batch only with malformed commands. */
  #sendBatch(first: DeclaredOperation): void {
    const random = this.#random;
    const batch = batchOf(first) as OperationName;
    const candidates = this.#mix.operations.filter((declared) => batchOf(declared) === batch);
    const operations = [first, ...Array.from({ length: random.below(8) }, () => random.pick(candidates))];
    const requests = operations.map((declared) => {
      const related = this.#pickRelatedExchange(declared);
      return this.#generateRequest(declared, related, this.generatorOptions(related));
    });
    const commands = requests.flatMap(({ declared, argument }, position) => {
      const body = encodeArgument(argument) ?? Buffer.alloc(0);
      return this.clients.isRefusedByLeader(declared, body) ? [] : [[position, declared.operation.number, body]];
    });
    const argument = [requests.map(({ name }) => name), commands];
    this.clients.send({ ...(requests[0] as ClientRequest), declared: declarationOf(batch), argument });
  }

  proposeHousekeeping(kind: InternalEntry['kind']): void {
    const entry = this.#housekeeping.generators[kind]();
    const decoded = decodeEntry(entry);
    this.clients.propose(entry, () => formatValue(decoded));
    // A shard does not report the end of a session that it has never seen.
    if (decoded?.kind === 'sweep' && this.#pair.group !== COORDINATION_GROUP)
      this.clients.forgetSessions(decoded.sessions);
  }

  /**
   * Picks an earlier successful request to follow up on. The new request usually reuses its session, name and values.
   */
  #pickRelatedExchange(declared: DeclaredOperation): Exchange | undefined {
    const random = this.#random;
    const predecessor = this.#predecessorByOperation.get(declared);
    if (predecessor !== undefined && random.chance(0.4)) return this.#lastSuccessByOperation.get(predecessor);
    const candidates = [...this.#lastSuccessByOperation.values()].filter((exchange) =>
      areRelated(exchange.declared, declared),
    );
    const suppliers = candidates.filter((exchange) => idSuppliersOf(declared).has(exchange.declared.operation));
    if (suppliers.length > 0 && random.chance(0.6)) return random.pick(suppliers);
    return candidates.length > 0 && random.chance(0.8)
      ? random.pick(candidates.slice(-random.pick([2, 8])))
      : undefined;
  }

  #generateRequest(
    declared: DeclaredOperation,
    related: Exchange | undefined,
    options: GeneratorOptions,
  ): ClientRequest {
    const [random, mix] = [this.#random, this.#mix];
    const { argument: field, nameRule } = declared.operation;
    const earlier = random.chance(0.3) ? this.#lastSuccessByOperation.get(declared) : undefined;
    const argument = earlier
      ? this.valueGenerator.mutate(field, earlier.argument, options)
      : this.valueGenerator.generate(field, options);
    const isSameSession = related !== undefined && this.clients.findSession(related.session) && random.chance(0.7);
    const session = isSameSession ? related.session : this.pickSession();
    const isFreeName = random.chance(nameRule === undefined ? 0.2 : mix.boundaryChance);
    const usualName = related?.name || random.pick(mix.names);
    const name = isFreeName ? (this.valueGenerator.generate(ENVELOPE_FIELDS.name, options) as string) : usualName;
    const fence = random.chance(mix.fenceChance) ? this.#generateFence() : '';
    // A custom event needs two settings, which a random sequence rarely has together.
    if (declared.name === 'queue.emit' && random.chance(0.5)) {
      const settings = Object.entries({ keep_ms: 5000, lifecycle_events: true });
      this.clients.send({ declared: declarationOf('queue.configure'), session, name, argument: [settings] });
    }
    // A spawn needs a job in flight, which a random sequence rarely has.
    if (declared.name === 'queue.spawn' && random.chance(0.5))
      this.clients.send({ declared: declarationOf('queue.consume'), session, name, argument: [1, 0, 0, false] });
    return {
      declared,
      session,
      name,
      argument: repairArgument(declared.name, name, argument, random, this.#pair.machine),
      fence,
    };
  }

  /** Returns the ID of a random open session, or an unused ID if a session limit prevents opening one. */
  pickSession(): number {
    const { sessions } = this.clients;
    if (sessions.length === 0) this.clients.openSession();
    return sessions.length === 0 ? 1 : this.#random.pick(sessions).id;
  }

  generatorOptions(related?: Exchange): GeneratorOptions {
    const { boundaryChance, unusualChance, names } = this.#mix;
    const hints: ValueHint[] = [
      { label: 'u53', value: this.#pair.time },
      { label: 'session', value: this.pickSession() },
      { label: 'nodes', value: NODE_IDS },
      { label: 'node', value: this.#random.pick(NODE_IDS) },
    ];
    if (related !== undefined) {
      const { declared, name, session, argument, result } = related;
      hints.push({ label: ENVELOPE_FIELDS.name.typeName, value: name }, { label: 'session', value: session });
      collectHints(declared.operation.argument, argument, hints);
      collectHints(declared.operation.result, result, hints);
    }
    return { hints, boundaryChance, unusualChance, names };
  }

  #recordSuccess(exchange: Exchange): void {
    const { result, declared } = exchange;
    this.succeededOperations.add(declared.name);
    if (isEmptyResult(result)) return;
    this.#lastSuccessByOperation.delete(declared);
    this.#lastSuccessByOperation.set(declared, exchange);
  }

  #generateFence(): string {
    const random = this.#random;
    if (random.chance(this.#mix.boundaryChance / 4))
      return random.pick(['a', 'a:0', `${'€'.repeat(255)}:${2 ** 53 - 1}`]);
    return `${random.pick(['a', 'b'])}:${Math.max(1, this.#pair.index - random.pick([0, 0, 0, 5, 50]))}`;
  }

  #retryCancelOrConfirm(session: ClientSession): void {
    const random = this.#random;
    const lane = Math.max(1, session.lastSequence + random.pick([0, 0, 0, -1, -1, -2, -3, -6, 1, 2]));
    const base = { session: session.id, name: '' };
    const sent = session.sent.get(lane);
    if (random.chance(0.35) && sent !== undefined) this.clients.send(sent, false, lane);
    else if (random.chance(0.5))
      this.clients.send({ ...base, declared: declarationOf('lane.void'), argument: [] }, false, lane);
    else {
      const numbers = [...session.unconfirmedSequences.splice(0, 100), ...random.subset([lane], 0.3)];
      this.clients.send(
        { ...base, declared: declarationOf('lane.confirm'), argument: [numbers] },
        random.chance(0.5),
        this.#pickSequence(declarationOf('lane.confirm')),
      );
    }
  }

  /** Returns undefined for the session's next sequence number, or one of the two ways to log an unsequenced command. */
  #pickSequence({ operation }: DeclaredOperation): 0 | 'held' | undefined {
    return operation.unsequenced ? this.#random.pick([undefined, 0, 'held'] as const) : undefined;
  }

  #advanceClock(): void {
    const pair = this.#pair;
    const untilDue = pair.machine.deadline() - pair.time;
    const isJump = untilDue > 0 && untilDue < CLOCK_JUMP_MS_MAX && this.#random.chance(untilDue < 2000 ? 0.3 : 0.02);
    pair.time += isJump ? untilDue - this.#random.pick([0, 0, 1]) : this.#random.pick(this.#mix.clockSteps_ms);
  }

  #maybeCheckpointOrRestart(): void {
    const [random, pair] = [this.#random, this.#pair];
    if (random.chance(0.2)) pair.writeCheckpointSlice(random.pick([1, 200, 4096]));
    if (random.chance(0.03)) pair.evictBodies();
    if (!random.chance(this.#mix.restartChance)) return;
    // Sometimes compare before restarting, because a restart would hide a difference that exists only in memory.
    if (random.chance(0.2)) pair.compare();
    pair.restartRebuiltReplica(random.chance(0.8));
    if (random.chance(0.2)) pair.compare();
  }
}

const ID_SUPPLIERS_BY_OPERATION = new Map<DeclaredOperation, ReadonlySet<unknown>>();

/**
 * Returns the operations whose results best supply the integer fields that `declared` takes, such as `id` and
 * `delivery`.
 */
function idSuppliersOf(declared: DeclaredOperation): ReadonlySet<unknown> {
  const cached = ID_SUPPLIERS_BY_OPERATION.get(declared);
  if (cached !== undefined) return cached;
  const wanted = numberLabelsOf(declared.operation.argument);
  const operations = Object.values(OPERATIONS)
    .map(({ number }) => findOperation(number) as DeclaredOperation)
    .filter((other) => areRelated(other, declared))
    .map(({ operation }) => operation);
  const scores = operations.map(
    ({ result }) => new Set(numberLabelsOf(result).filter((label) => wanted.includes(label))).size,
  );
  const suppliers = new Set(operations.filter((_, i) => scores[i] === Math.max(1, ...scores)));
  ID_SUPPLIERS_BY_OPERATION.set(declared, suppliers);
  return suppliers;
}

/** True if both operations act on the same kind of resource. Queue operations belong to several services. */
export function areRelated(a: DeclaredOperation, b: DeclaredOperation): boolean {
  return a.service === b.service || (a.operation.nameRule === QUEUE_NAMING && b.operation.nameRule === QUEUE_NAMING);
}

function batchOf({ name }: DeclaredOperation): OperationName | undefined {
  if (BATCHABLE_WRITE_NAMES.some((batchable) => batchable === name)) return 'line.batch';
  return BATCHABLE_NAMES.some((batchable) => batchable === name) ? 'queue.batch' : undefined;
}

/** True for a result that reports that nothing was found or done. */
function isEmptyResult(result: unknown): boolean {
  return Array.isArray(result) ? result.every(isEmptyResult) : !result;
}
