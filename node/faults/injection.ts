/**
 * Fault injection: admin words with which tests and drills break a running node, and the faults in force. Anybody who reaches the port could use them, so a node
 * refuses them unless it was started with --faults.
 */
import { isAbsolute, join, normalize } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { type Field, FieldError, flag, list, text, u32, u53 } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Fault } from '../../protocol/node-state.js';
import { type DeclaredOperation, findOperation, OPERATIONS, type OperationName } from '../../protocol/operations.js';
import { FaultyLinks } from '../network/faulty-links.js';
import type { Files, World } from '../world/world.js';
import { FaultyFiles, flipBit } from './disk.js';
import { holdWrites } from './held-files.js';

/** Longest delay of a link or a sync, ms. */
const DELAY_MS_MAX = 600_000;

/** The admin words that inject and remove faults. */
export const FAULT_WORDS = ['partition', 'slow', 'lose', 'fill', 'throw', 'heal', 'faults', 'flip'] as const;
export type FaultWord = (typeof FAULT_WORDS)[number];

/** True for an admin word about faults. */
export function isFaultWord(word: string): word is FaultWord {
  return (FAULT_WORDS as readonly string[]).includes(word);
}

/** What can be broken. */
export interface Breakable {
  readonly links: FaultyLinks;
  readonly disk: FaultyFiles;
  /** The real disk, without the injected faults: bits are flipped there. */
  readonly files: Files;
  /** The node's data folder. */
  readonly data: string;
}

type Argument = Readonly<Record<string, unknown>>;
type Answer = (error: ConcordError | null, value: unknown) => void;

const PEERS = list(text(LIMITS.id_length_max), LIMITS.members_max);

/** A folder in the data folder for files that have no durable name yet, while writes are held back. */
const ASIDE = '.unnamed';

/** The node, and which faults it may get. */
export interface FaultPlan {
  readonly id: string;
  /** The data folder, which exists. */
  readonly data: string;
  readonly members: ReadonlyMap<string, string>;
  /** Keep writes in memory until they are synced (held-files.ts). Only possible with real files. */
  readonly hold: boolean;
}

/** Returns the wrapped world, and the faults that can be injected into it. */
export function breakableWorld(world: World, plan: FaultPlan): { world: World; faults: FaultInjection } {
  const files = plan.hold ? holdWrites(join(plan.data, ASIDE)) : world.files;
  const disk = new FaultyFiles(files, world.scheduler);
  const peers = [...plan.members.keys()].filter((id) => id !== plan.id);
  const links = new FaultyLinks(world.scheduler, world.random, peers);
  const faults = new FaultInjection({ links, disk, files, data: plan.data });
  return { world: { ...world, files: disk }, faults };
}

export class FaultInjection {
  readonly links: FaultyLinks;
  readonly #disk: FaultyFiles;
  readonly #files: Files;
  readonly #data: string;
  /** The operation that throws, if any. */
  #throwing: DeclaredOperation | undefined;

  /** For state machines: throws after the handler of the chosen operation has changed the state, as a bug might. */
  readonly afterOperation = (number: number): void => {
    if (number === this.#throwing?.operation.number) throw new Error(`injected exception in ${this.#throwing.name}`);
  };

  constructor({ links, disk, files, data }: Breakable) {
    this.links = links;
    this.#disk = disk;
    this.#files = files;
    this.#data = data;
  }

  /** The faults in force. */
  faults(): Fault[] {
    const rows: Fault[] = this.links.peers().flatMap((peer) => this.#linkFaults(peer));
    if (this.#disk.full) rows.push(row({ fault: 'fill' }));
    if (this.#disk.sync_ms > 0) rows.push(row({ fault: 'slow', ms: this.#disk.sync_ms }));
    if (this.#throwing !== undefined) rows.push(row({ fault: 'throw', operation: this.#throwing.name }));
    return rows;
  }

  /** Carries out a word. Answers `{faults}`, or what was flipped. When it throws, nothing has changed. @throws ConcordError, FieldError */
  order(word: FaultWord, argument: Argument, answer: Answer): void {
    switch (word) {
      case 'partition':
        this.#partition(argument);
        break;
      case 'slow':
        this.#slow(argument);
        break;
      case 'lose':
        this.#lose(argument);
        break;
      case 'fill':
        this.#disk.full = true;
        break;
      case 'throw':
        this.#throw(argument);
        break;
      case 'heal':
        this.#heal(argument);
        break;
      case 'faults':
        break;
      case 'flip':
        this.#flip(argument, answer);
        return;
    }
    answer(null, { faults: this.faults() });
  }

  #partition(argument: Argument): void {
    const way = named('way', WAY, argument);
    const cut = { ...(way === 'in' ? {} : { dropsOutgoing: true }), ...(way === 'out' ? {} : { dropsIncoming: true }) };
    for (const peer of this.#peers(argument)) this.links.set(peer, cut);
  }

  #slow(argument: Argument): void {
    const ms = named('ms', u32, argument);
    if (ms > DELAY_MS_MAX) throw new FieldError(`ms must be at most ${DELAY_MS_MAX}`);
    if (named('disk', flag, argument)) this.#disk.sync_ms = ms;
    else for (const peer of this.#peers(argument)) this.links.set(peer, { delay_ms: ms });
  }

  #lose(argument: Argument): void {
    const loss_percent = named('percent', PERCENT, argument);
    for (const peer of this.#peers(argument)) this.links.set(peer, { loss_percent });
  }

  #throw(argument: Argument): void {
    const name = named('operation', text(LIMITS.name_length_max), argument);
    if (!Object.hasOwn(OPERATIONS, name))
      throw new FieldError(`unknown operation ${name}; expected a name such as queue.produce or lock.acquire`);
    this.#throwing = findOperation(OPERATIONS[name as OperationName].number);
  }

  #heal(argument: Argument): void {
    for (const peer of this.#peers(argument)) this.links.heal(peer);
    if (argument['peers'] != null) return;
    this.#disk.full = false;
    this.#disk.sync_ms = 0;
    this.#throwing = undefined;
  }

  #flip(argument: Argument, answer: Answer): void {
    const file = named('file', text(LIMITS.name_length_max), argument);
    const offset = named('offset', u53, argument);
    const bit = named('bit', u32, argument);
    const inside = normalize(file);
    if (file === '' || isAbsolute(file) || inside.startsWith('..'))
      throw new FieldError('file must be a relative path inside the data directory');
    if (bit > 7) throw new FieldError('bit must be 0 to 7');
    flipBit(this.#files, join(this.#data, inside), offset, bit, (error, flipped) => {
      if (error !== null) answer(new ConcordError('INVALID', `flip: ${file}, byte ${offset}: ${error.message}`), null);
      else answer(null, { file: inside, offset, ...flipped });
    });
  }

  /** The members that the argument names, or all other members when it names none. */
  #peers(argument: Argument): string[] {
    const all = this.links.peers();
    if (argument['peers'] == null) return all;
    const peers = named('peers', PEERS, argument);
    const stranger = peers.find((peer) => !all.includes(peer));
    if (stranger === undefined) return peers;
    throw new ConcordError('UNKNOWN_NODE', `${stranger} is not a peer of this node; its peers are ${all.join(', ')}`);
  }

  #linkFaults(peer: string): Fault[] {
    const { dropsOutgoing, dropsIncoming, delay_ms, loss_percent } = this.links.of(peer);
    const rows: Fault[] = [];
    if (dropsOutgoing || dropsIncoming)
      rows.push(
        row({ fault: 'partition', peer, way: dropsOutgoing && dropsIncoming ? 'both' : dropsOutgoing ? 'out' : 'in' }),
      );
    if (delay_ms > 0) rows.push(row({ fault: 'slow', peer, ms: delay_ms }));
    if (loss_percent > 0) rows.push(row({ fault: 'lose', peer, percent: loss_percent }));
    return rows;
  }
}

const WAY: Field<'both' | 'out' | 'in'> = {
  typeName: 'both, out or in',
  check(value) {
    if (value === 'both' || value === 'out' || value === 'in') return value;
    throw new FieldError(`expected ${this.typeName}`);
  },
};

const PERCENT: Field<number> = {
  typeName: 'a number from 0 to 100',
  check(value) {
    if (typeof value === 'number' && value >= 0 && value <= 100) return value;
    throw new FieldError(`expected ${this.typeName}`);
  },
};

function named<T>(name: string, field: Field<T>, argument: Argument): T {
  try {
    return field.check(argument[name]);
  } catch (error) {
    throw error instanceof FieldError ? new FieldError(`${name}: ${error.message}`) : error;
  }
}

function row(fault: Partial<Fault> & Pick<Fault, 'fault'>): Fault {
  return { peer: null, way: null, ms: null, percent: null, ...fault };
}
