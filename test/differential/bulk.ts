/**
 * Bulk mode: repeats one command until the state is too large for one response, then requests as much as possible from
 * every operation that returns a list. Finds by trial which parts of the argument can be unique or large.
 */

import { type Field, tuple } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { DeclaredOperation } from '../../protocol/schema/operations.js';
import { ENVELOPE_FIELDS } from '../../protocol/wire/envelope.js';
import type { ClientRequest } from './clients.js';
import type { RandomChoices } from './random-choices.js';
import type { ReplicaPair } from './replica-pair.js';
import { shapeOf } from './value-generator.js';
import type { DifferentialWorkload } from './workload.js';

/** The limit that a bulk run tries to exceed: rows per response, bytes per frame, or items per encoded value. */
export type LimitToExceed = 'rows' | 'bytes' | 'items';

/** A change to one part of an argument. A string is made unique and padded with `filler`; a list or body is filled. */
interface ArgumentVariation {
  readonly filler: string;
}
/** Maps the path of an argument part to its variation. All items of a list have the same path. */
type VariationPlan = ReadonlyMap<string, ArgumentVariation>;

/**
 * Repetitions of a command needed to exceed each limit. Most responses have at most 1,000 rows; rows of four values
 * exceed the item limit.
 */
const REPEATS_TO_EXCEED_LIMIT: Readonly<Record<LimitToExceed, number>> = {
  rows: 1100,
  bytes: 1100,
  items: LIMITS.items_max / 5 + 100,
};
const STATE_BYTES_MAX = 1.25 * LIMITS.frame_bytes_max;
const BODY_BYTES = 3000;
const FILLED_LIST_LENGTH = 64;
/**
 * Attempts to find a request that grows the state: `grows` for commands that are declared to use storage, `other` for
 * the rest.
 */
const GROWTH_SEARCH_ROUNDS = { grows: 120, other: 4 };
const GROWTH_TRIAL_REPEATS = 8;
const EXTREME_REQUESTS_PER_OPERATION = 20;

export class BulkLoader {
  readonly #random: RandomChoices;
  readonly #pair: ReplicaPair;
  readonly #workload: DifferentialWorkload;
  readonly #limitToExceed: LimitToExceed;
  #nextUniqueSuffix = 0;

  constructor(random: RandomChoices, pair: ReplicaPair, workload: DifferentialWorkload, targetLimit: LimitToExceed) {
    this.#random = random;
    this.#pair = pair;
    this.#workload = workload;
    this.#limitToExceed = targetLimit;
  }

  /** Grows the state by repeating a command. Returns the repeated request, or undefined if none grew the state. */
  growState(declared: DeclaredOperation): ClientRequest | undefined {
    const rounds = canGrowState(declared) ? GROWTH_SEARCH_ROUNDS.grows : GROWTH_SEARCH_ROUNDS.other;
    for (let round = 0; round < rounds; round++) {
      for (let i = 0; i < 3; i++) this.#workload.step();
      const request = this.#workload.findAcceptedRequest(declared);
      if (request === undefined) continue;
      const plan = this.#planVariations(request);
      const before = this.#pair.bytes;
      if (this.#repeatRequest(request, plan, GROWTH_TRIAL_REPEATS) < GROWTH_TRIAL_REPEATS) continue;
      const growth = (this.#pair.bytes - before) / GROWTH_TRIAL_REPEATS;
      if (growth < 8) continue;
      const repeats = REPEATS_TO_EXCEED_LIMIT[this.#limitToExceed] / longestListLength(request.argument);
      this.#repeatRequest(request, plan, Math.min(repeats, STATE_BYTES_MAX / growth));
      return request;
    }
    return undefined;
  }

  /**
   * Requests as much as possible from every operation that returns a list. Reads go first, because commands can shrink
   * the state.
   */
  probeListOperations(operations: readonly DeclaredOperation[], filled: ClientRequest): void {
    const { clients, valueGenerator } = this.#workload;
    const options = this.#workload.generatorOptions({ ...filled, result: null });
    const listOperations = operations.filter(({ operation }) => hasList(operation.result));
    for (const form of ['read', 'command'])
      for (const declared of listOperations.filter(({ operation }) => operation.kind === form)) {
        const extremes = Array.from({ length: EXTREME_REQUESTS_PER_OPERATION }, () =>
          valueGenerator.generateExtreme(declared.operation.argument, options),
        );
        for (const argument of new Map(extremes.map((candidate) => [JSON.stringify(candidate), candidate])).values())
          clients.send({ declared, session: this.#workload.pickSession(), name: filled.name, argument });
      }
  }

  /** Tries the argument variations one at a time, and keeps each one with which the command is still accepted. */
  #planVariations(request: ClientRequest): VariationPlan {
    let plan: VariationPlan = new Map();
    const isLarge = this.#limitToExceed === 'bytes';
    for (const [path, kind] of variableParts(requestFieldOf(request), '')) {
      if (kind === 'text' ? this.#random.chance(0.3) : !isLarge) continue;
      for (const filler of isLarge && kind === 'text' ? ['€', 'x', ''] : ['']) {
        const extended: VariationPlan = new Map([...plan, [path, { filler }]]);
        if (this.#repeatRequest(request, extended, 1) === 0) continue;
        plan = extended;
        break;
      }
    }
    return plan;
  }

  /** Repeats a request up to `times` times. Returns how many repetitions were accepted before the first rejection. */
  #repeatRequest(request: ClientRequest, plan: VariationPlan, times: number): number {
    const field = requestFieldOf(request);
    for (let done = 0; done < times; done++) {
      const [name, argument] = this.#applyVariations(field, [request.name, request.argument], '', plan) as [
        string,
        unknown,
      ];
      const outcome = this.#workload.clients.send({ ...request, name, argument });
      if (outcome === undefined || outcome.form === 'rejection') return done;
    }
    return times;
  }

  #applyVariations(field: Field<unknown>, value: unknown, path: string, plan: VariationPlan): unknown {
    const shape = shapeOf(field);
    const variation = plan.get(path);
    if (shape.kind === 'orNull') return value === null ? null : this.#applyVariations(shape.field, value, path, plan);
    if (shape.kind === 'tuple')
      return shape.items.map((item, i) => this.#applyVariations(item, (value as unknown[])[i], `${path}.${i}`, plan));
    if (shape.kind === 'list') {
      const items = value as unknown[];
      const isFilled = variation !== undefined && items.length > 0;
      const all = isFilled ? new Array(Math.min(shape.max, FILLED_LIST_LENGTH)).fill(items[0]) : items;
      return all.map((item) => this.#applyVariations(shape.item, item, `${path}.*`, plan));
    }
    if (variation === undefined) return value;
    if (shape.kind === 'text') return `u${this.#nextUniqueSuffix++}`.padEnd(shape.max, variation.filler);
    return shape.kind === 'bytes' ? Buffer.alloc(Math.min(shape.max, BODY_BYTES), 1) : value;
  }
}

/** True if the command is declared to use storage, at least with some arguments. */
export function canGrowState({ operation }: DeclaredOperation): boolean {
  return operation.grows(Buffer.alloc(0));
}

/** Returns one tuple field that describes both the name and the argument of a request. */
function requestFieldOf({ declared }: ClientRequest): Field<unknown> {
  return tuple(ENVELOPE_FIELDS.name, declared.operation.argument);
}

function* variableParts(field: Field<unknown>, path: string): Generator<readonly [path: string, kind: string]> {
  const shape = shapeOf(field);
  if (shape.kind === 'orNull') yield* variableParts(shape.field, path);
  if (shape.kind === 'tuple') for (const [i, item] of shape.items.entries()) yield* variableParts(item, `${path}.${i}`);
  if (shape.kind === 'list') yield* variableParts(shape.item, `${path}.*`);
  if (shape.kind === 'text' || shape.kind === 'bytes' || shape.kind === 'list') yield [path, shape.kind];
}

function longestListLength(argument: unknown): number {
  return Math.max(1, ...(argument as unknown[]).map((part) => (Array.isArray(part) ? part.length : 1)));
}

function hasList(field: Field<unknown>): boolean {
  const shape = shapeOf(field);
  if (shape.kind === 'orNull') return hasList(shape.field);
  return shape.kind === 'list' || ((shape.kind === 'tuple' || shape.kind === 'either') && shape.items.some(hasList));
}
