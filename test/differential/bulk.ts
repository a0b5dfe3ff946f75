/**
 * Bulk mode: repeats one command until the state is too large for one response, then asks every operation that returns
 * a list for as much as possible. Which parts of the argument can be unique or large is found by trial.
 */
import { ENVELOPE_FIELDS } from '../../protocol/envelope.js';
import { type Field, tuple } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { DeclaredOperation } from '../../protocol/operations.js';
import type { Request } from './clients.js';
import type { Dice } from './dice.js';
import type { ReplicaPair } from './pair.js';
import { shapeOf } from './values.js';
import type { Workload } from './workload.js';

/** The limit that the state is to exceed: the rows of a response, the bytes of a frame, or the items of the codec. */
export type Excess = 'rows' | 'bytes' | 'items';

/** How a part of the argument is changed. A text is made unique and padded with `filler`; a list or body is filled. */
interface Variation {
  readonly filler: string;
}
/** Variations by the path of the part. All items of a list have the same path. */
type Plan = ReadonlyMap<string, Variation>;

/** Most responses have at most 1,000 rows. The item limit is exceeded by rows of four values. */
const REPEATS: Readonly<Record<Excess, number>> = { rows: 1100, bytes: 1100, items: LIMITS.items_max / 5 + 100 };
const BYTES_MAX = 1.25 * LIMITS.frame_bytes_max;
const BODY_BYTES = 3000;
const LIST_ITEMS = 64;
/** Attempts to find a request that grows the state: for a command that is declared to take space, and for others. */
const ROUNDS = { grows: 120, other: 4 };
const TRIAL_REPEATS = 8;
const PROBES = 20;

export class Bulk {
  readonly #dice: Dice;
  readonly #pair: ReplicaPair;
  readonly #workload: Workload;
  readonly #excess: Excess;
  #serial = 0;

  constructor(dice: Dice, pair: ReplicaPair, workload: Workload, excess: Excess) {
    this.#dice = dice;
    this.#pair = pair;
    this.#workload = workload;
    this.#excess = excess;
  }

  /** Grows the state by repeating a command. Returns the repeated request, or undefined if none grew the state. */
  fill(declared: DeclaredOperation): Request | undefined {
    const rounds = canGrow(declared) ? ROUNDS.grows : ROUNDS.other;
    for (let round = 0; round < rounds; round++) {
      for (let i = 0; i < 3; i++) this.#workload.step();
      const request = this.#workload.search(declared);
      if (request === undefined) continue;
      const plan = this.#plan(request);
      const before = this.#pair.bytes;
      if (this.#repeat(request, plan, TRIAL_REPEATS) < TRIAL_REPEATS) continue;
      const growth = (this.#pair.bytes - before) / TRIAL_REPEATS;
      if (growth < 8) continue;
      const repeats = REPEATS[this.#excess] / longestList(request.argument);
      this.#repeat(request, plan, Math.min(repeats, BYTES_MAX / growth));
      return request;
    }
    return undefined;
  }

  /** Sends extreme requests to all operations that return lists. Reads come first, since commands shrink the state. */
  probe(operations: readonly DeclaredOperation[], filled: Request): void {
    const { clients, values } = this.#workload;
    const recipe = this.#workload.recipe({ ...filled, result: null });
    const listing = operations.filter(({ operation }) => hasList(operation.result));
    for (const form of ['read', 'command'])
      for (const declared of listing.filter(({ operation }) => operation.form === form)) {
        const extremes = Array.from({ length: PROBES }, () => values.extreme(declared.operation.argument, recipe));
        for (const argument of new Map(extremes.map((one) => [JSON.stringify(one), one])).values())
          clients.send({ declared, session: this.#workload.anySession(), name: filled.name, argument });
      }
  }

  /** Adds one variation after the other, and keeps those with which the command is still accepted. */
  #plan(request: Request): Plan {
    let plan: Plan = new Map();
    const isLarge = this.#excess === 'bytes';
    for (const [path, kind] of variableParts(fieldOf(request), '')) {
      if (kind === 'text' ? this.#dice.chance(0.3) : !isLarge) continue;
      for (const filler of isLarge && kind === 'text' ? ['€', 'x', ''] : ['']) {
        const extended: Plan = new Map([...plan, [path, { filler }]]);
        if (this.#repeat(request, extended, 1) === 0) continue;
        plan = extended;
        break;
      }
    }
    return plan;
  }

  /** Returns how many repetitions were accepted before the first refusal. */
  #repeat(request: Request, plan: Plan, times: number): number {
    const field = fieldOf(request);
    for (let done = 0; done < times; done++) {
      const [name, argument] = this.#vary(field, [request.name, request.argument], '', plan) as [string, unknown];
      const outcome = this.#workload.clients.send({ ...request, name, argument });
      if (outcome === undefined || outcome.form === 'refusal') return done;
    }
    return times;
  }

  #vary(field: Field<unknown>, value: unknown, path: string, plan: Plan): unknown {
    const shape = shapeOf(field);
    const variation = plan.get(path);
    if (shape.kind === 'orNull') return value === null ? null : this.#vary(shape.field, value, path, plan);
    if (shape.kind === 'tuple')
      return shape.items.map((item, i) => this.#vary(item, (value as unknown[])[i], `${path}.${i}`, plan));
    if (shape.kind === 'list') {
      const items = value as unknown[];
      const isFilled = variation !== undefined && items.length > 0;
      const all = isFilled ? new Array(Math.min(shape.max, LIST_ITEMS)).fill(items[0]) : items;
      return all.map((item) => this.#vary(shape.item, item, `${path}.*`, plan));
    }
    if (variation === undefined) return value;
    if (shape.kind === 'text') return `u${this.#serial++}`.padEnd(shape.max, variation.filler);
    return shape.kind === 'bytes' ? Buffer.alloc(Math.min(shape.max, BODY_BYTES), 1) : value;
  }
}

/** True if the command is declared to take space, at least with some arguments. */
export function canGrow({ operation }: DeclaredOperation): boolean {
  return operation.grows(Buffer.alloc(0));
}

/** The name and the argument of a request as one field. */
function fieldOf({ declared }: Request): Field<unknown> {
  return tuple(ENVELOPE_FIELDS.name, declared.operation.argument);
}

function* variableParts(field: Field<unknown>, path: string): Generator<readonly [path: string, kind: string]> {
  const shape = shapeOf(field);
  if (shape.kind === 'orNull') yield* variableParts(shape.field, path);
  if (shape.kind === 'tuple') for (const [i, item] of shape.items.entries()) yield* variableParts(item, `${path}.${i}`);
  if (shape.kind === 'list') yield* variableParts(shape.item, `${path}.*`);
  if (shape.kind === 'text' || shape.kind === 'bytes' || shape.kind === 'list') yield [path, shape.kind];
}

function longestList(argument: unknown): number {
  return Math.max(1, ...(argument as unknown[]).map((part) => (Array.isArray(part) ? part.length : 1)));
}

function hasList(field: Field<unknown>): boolean {
  const shape = shapeOf(field);
  if (shape.kind === 'orNull') return hasList(shape.field);
  return shape.kind === 'list' || ((shape.kind === 'tuple' || shape.kind === 'either') && shape.items.some(hasList));
}
