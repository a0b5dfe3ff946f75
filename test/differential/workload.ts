/** Draws the steps of a run: requests, retries, housekeeping entries, clock steps, checkpoints and restarts. */
import { decodeEntry, type InternalEntry } from '../../node/services/entry.js';
import { ENVELOPE_FIELDS } from '../../protocol/envelope.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import type { DeclaredOperation } from '../../protocol/operations.js';
import { show } from './checks.js';
import { Clients, declaredAs, type Exchange, type Request, type Session } from './clients.js';
import type { Dice } from './dice.js';
import { Housekeeper, NODES } from './housekeeping.js';
import type { ReplicaPair } from './pair.js';
import { collectHints, type Hint, numberLabelsOf, type Recipe, ValueGenerator } from './values.js';

/** The mix of one run. Runs differ widely, because a feature that is always used hides the bugs of its absence. */
export interface Mix {
  /** The operations to draw from. An operation that is listed several times is drawn more often. */
  readonly operations: readonly DeclaredOperation[];
  readonly names: readonly string[];
  readonly sessions: number;
  /** The following are probabilities per value or per step. */
  readonly boundary: number;
  readonly variety: number;
  readonly fence: number;
  readonly contention: number;
  readonly sessionEnd: number;
  readonly clockStep: number;
  readonly restart: number;
  readonly clockSteps_ms: readonly number[];
}

/** The most attempts of one search for an accepted request. */
const ATTEMPTS_MAX = 12;
/** Cluster time is stored in 48 bits, so the clock does not jump to deadlines that are further away. */
const JUMP_MS_MAX = 2 ** 33;

export class Workload {
  readonly clients: Clients;
  readonly values: ValueGenerator;
  /** The names of the operations that have succeeded. */
  readonly succeeded = new Set<string>();
  readonly #dice: Dice;
  readonly #pair: ReplicaPair;
  readonly #mix: Mix;
  readonly #housekeeper: Housekeeper;
  /** By operation: its last exchange with an effect or a result that is not empty. The most recent comes last. */
  readonly #latest = new Map<DeclaredOperation, Exchange>();
  /** By operation: the operation that it last continued with success, as an acknowledgement continues a consume. */
  readonly #predecessors = new Map<DeclaredOperation, DeclaredOperation>();
  /** Requests that had to wait or were lent something. Repeating them from other sessions makes sessions compete. */
  readonly #contended: Request[] = [];

  constructor(dice: Dice, pair: ReplicaPair, mix: Mix) {
    this.#dice = dice;
    this.#pair = pair;
    this.#mix = mix;
    this.values = new ValueGenerator(dice);
    this.clients = new Clients(pair, (exchange) => this.#remember(exchange));
    this.#housekeeper = new Housekeeper(dice, pair, this.clients);
  }

  step(): void {
    const [dice, mix] = [this.#dice, this.#mix];
    if (dice.chance(mix.clockStep)) this.#advanceClock();
    this.#exerciseStore();
    const { sessions } = this.clients;
    if (sessions.length < mix.sessions) this.clients.open();
    if (sessions.length === 0) return;
    const kinds = Object.keys(this.#housekeeper.entries) as InternalEntry['kind'][];
    if (dice.chance(mix.sessionEnd)) this.housekeep(this.#pair.group === COORDINATION_GROUP ? 'expire' : 'sweep');
    else if (dice.chance(0.08)) this.housekeep(dice.pick(kinds));
    else if (dice.chance(0.12)) this.#exerciseLane(dice.pick(sessions));
    else if (this.#contended.length > 0 && dice.chance(mix.contention))
      this.clients.send({ ...dice.pick(this.#contended), session: this.anySession() }, dice.chance(0.7));
    else {
      const declared = dice.pick(mix.operations);
      const isSearch = declared.operation.form === 'command' && dice.chance(this.#latest.has(declared) ? 0.1 : 0.3);
      this.search(declared, isSearch ? ATTEMPTS_MAX : 1);
    }
  }

  /**
   * Sends variants of a request until one is accepted, and returns that one. A variant that gets a new refusal has
   * probably passed one more check, so the search continues from it. `adjust` is applied to every argument.
   */
  search(
    declared: DeclaredOperation,
    attempts = ATTEMPTS_MAX,
    adjust = (argument: unknown) => argument,
  ): Request | undefined {
    const related = this.#relatedTo(declared);
    const recipe = this.recipe(related);
    const refusals = new Set<string>();
    let best = this.#request(declared, related, recipe);
    for (let attempt = 0; attempt < attempts; attempt++) {
      const variant = () => this.values.mutate(declared.operation.argument, best.argument, { ...recipe, variety: 0.6 });
      const request = { ...best, argument: adjust(attempt === 0 ? best.argument : variant()) };
      const before = this.#latest.get(declared);
      const outcome = this.clients.send(request, this.#dice.chance(0.7));
      if (outcome?.form === 'pending' && !declared.operation.lasting?.includes('wait'))
        throw new Error(
          `${declared.name} waits, but does not declare \`lasting: ['wait']\`: revocation is not tested for it`,
        );
      if (outcome?.form === 'pending' || (outcome?.form === 'result' && outcome.isReserved))
        this.#contended.push(request);
      if (outcome?.form === 'pending' || this.#latest.get(declared) !== before) {
        if (related !== undefined) this.#predecessors.set(declared, related.declared);
        return request;
      }
      const message = outcome?.form === 'refusal' ? outcome.message : '';
      if (message === '' || !refusals.has(message)) best = request;
      refusals.add(message);
    }
    return undefined;
  }

  housekeep(kind: InternalEntry['kind']): void {
    const entry = this.#housekeeper.entries[kind]();
    const decoded = decodeEntry(entry);
    this.clients.propose(entry, () => show(decoded));
    // A shard does not report the end of a session that it has never seen.
    if (decoded?.kind === 'sweep' && this.#pair.group !== COORDINATION_GROUP) this.clients.forget(decoded.sessions);
  }

  /** The earlier exchange that a request continues: it usually has the same session and name, and reuses its values. */
  #relatedTo(declared: DeclaredOperation): Exchange | undefined {
    const dice = this.#dice;
    const predecessor = this.#predecessors.get(declared);
    if (predecessor !== undefined && dice.chance(0.4)) return this.#latest.get(predecessor);
    const candidates = [...this.#latest.values()].filter((one) => one.declared.service === declared.service);
    const suppliers = candidates.filter((one) => suppliersOf(declared).has(one.declared.operation));
    if (suppliers.length > 0 && dice.chance(0.6)) return dice.pick(suppliers);
    return candidates.length > 0 && dice.chance(0.8) ? dice.pick(candidates.slice(-dice.pick([2, 8]))) : undefined;
  }

  #request(declared: DeclaredOperation, related: Exchange | undefined, recipe: Recipe): Request {
    const [dice, mix] = [this.#dice, this.#mix];
    const { argument: field, about } = declared.operation;
    const earlier = dice.chance(0.3) ? this.#latest.get(declared) : undefined;
    const argument = earlier
      ? this.values.mutate(field, earlier.argument, recipe)
      : this.values.generate(field, recipe);
    const isSameSession = related !== undefined && this.clients.find(related.session) && dice.chance(0.7);
    const session = isSameSession ? related.session : this.anySession();
    const isFreeName = dice.chance(about === undefined ? 0.2 : mix.boundary);
    const usualName = related?.name || dice.pick(mix.names);
    const name = isFreeName ? (this.values.generate(ENVELOPE_FIELDS.name, recipe) as string) : usualName;
    return { declared, session, name, argument, fence: dice.chance(mix.fence) ? this.#fence() : '' };
  }

  /** The id of an open session. In `c` a limit can prevent opening one; then it is an id that no session has. */
  anySession(): number {
    const { sessions } = this.clients;
    if (sessions.length === 0) this.clients.open();
    return sessions.length === 0 ? 1 : this.#dice.pick(sessions).id;
  }

  recipe(related?: Exchange): Recipe {
    const { boundary, variety, names } = this.#mix;
    const hints: Hint[] = [
      { label: 'u53', value: this.#pair.time },
      { label: 'session', value: this.anySession() },
      { label: 'nodes', value: NODES },
      { label: 'node', value: this.#dice.pick(NODES) },
    ];
    if (related !== undefined) {
      const { declared, name, session, argument, result } = related;
      hints.push({ label: ENVELOPE_FIELDS.name.typeName, value: name }, { label: 'session', value: session });
      collectHints(declared.operation.argument, argument, hints);
      collectHints(declared.operation.result, result, hints);
    }
    return { hints, boundary, variety, names };
  }

  #remember(exchange: Exchange): void {
    const { result, declared } = exchange;
    this.succeeded.add(declared.name);
    if (isEmpty(result)) return;
    this.#latest.delete(declared);
    this.#latest.set(declared, exchange);
  }

  #fence(): string {
    const dice = this.#dice;
    if (dice.chance(this.#mix.boundary / 4)) return dice.pick(['a', 'a:0', `${'€'.repeat(255)}:${2 ** 53 - 1}`]);
    return `${dice.pick(['a', 'b'])}:${Math.max(1, this.#pair.index - dice.pick([0, 0, 0, 5, 50]))}`;
  }

  /** Retries, cancels or confirms a recent command. */
  #exerciseLane(session: Session): void {
    const dice = this.#dice;
    const lane = Math.max(1, session.last + dice.pick([0, 0, 0, -1, -1, -2, -3, -6, 1, 2]));
    const base = { session: session.id, name: '' };
    const sent = session.sent.get(lane);
    if (dice.chance(0.35) && sent !== undefined) this.clients.send(sent, false, lane);
    else if (dice.chance(0.5))
      this.clients.send({ ...base, declared: declaredAs('lane.void'), argument: [] }, false, lane);
    else {
      const numbers = [...session.settled.splice(0, 100), ...dice.subset([lane], 0.3)];
      this.clients.send({ ...base, declared: declaredAs('lane.confirm'), argument: [numbers] }, dice.chance(0.5));
    }
  }

  #advanceClock(): void {
    const pair = this.#pair;
    const untilDue = pair.machine.deadline() - pair.time;
    const isJump = untilDue > 0 && untilDue < JUMP_MS_MAX && this.#dice.chance(untilDue < 2000 ? 0.3 : 0.02);
    pair.time += isJump ? untilDue - this.#dice.pick([0, 0, 1]) : this.#dice.pick(this.#mix.clockSteps_ms);
  }

  #exerciseStore(): void {
    const [dice, pair] = [this.#dice, this.#pair];
    if (dice.chance(0.2)) pair.writeSlice(dice.pick([1, 200, 4096]));
    if (dice.chance(0.03)) pair.evict();
    if (!dice.chance(this.#mix.restart)) return;
    // A restart would hide a difference that is only in memory.
    if (dice.chance(0.2)) pair.compare();
    pair.restart(dice.chance(0.8));
    if (dice.chance(0.2)) pair.compare();
  }
}

const SUPPLIERS = new Map<DeclaredOperation, ReadonlySet<unknown>>();

/** The operations whose results have the most of the named numbers that an operation takes, such as id and delivery. */
function suppliersOf(declared: DeclaredOperation): ReadonlySet<unknown> {
  const known = SUPPLIERS.get(declared);
  if (known !== undefined) return known;
  const wanted = numberLabelsOf(declared.operation.argument);
  const operations = Object.values(declared.service.operations);
  const scores = operations.map(
    ({ result }) => new Set(numberLabelsOf(result).filter((one) => wanted.includes(one))).size,
  );
  const suppliers = new Set(operations.filter((_, i) => scores[i] === Math.max(1, ...scores)));
  SUPPLIERS.set(declared, suppliers);
  return suppliers;
}

/** True for a result that reports that nothing was found or done. */
function isEmpty(result: unknown): boolean {
  return Array.isArray(result) ? result.every(isEmpty) : !result;
}
