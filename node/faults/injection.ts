/** Admin requests that inject faults for tests and drills. Any client could send them, so they require --faults. */
import { isAbsolute, join, normalize } from 'node:path';
import { type Field, FieldError, flag, list, text, u32, u53 } from '../../protocol/encoding/fields.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Fault } from '../../protocol/schema/node-state.js';
import {
  type DeclaredOperation,
  findOperation,
  OPERATIONS,
  type OperationName,
} from '../../protocol/schema/operations.js';
import type { Environment, FileSystem } from '../environment/environment.js';
import { LinkFaultInjector } from '../network/link-fault-injector.js';
import { FaultyFiles, flipBit } from './faulty-files.js';
import { createFaultyNetwork } from './faulty-network.js';
import { createVolatileFiles } from './volatile-files.js';

const INJECTED_DELAY_MS_MAX = 600_000;
/** A proxy holds a request for only a second after its client has given up, so only recent IDs can arrive again. */
const REQUEST_IDS_MAX = 256;

export const FAULT_COMMANDS = [
  'partition',
  'slow',
  'lose',
  'fill',
  'throw',
  'timeout',
  'heal',
  'faults',
  'flip',
] as const;
export type FaultCommand = (typeof FAULT_COMMANDS)[number];

export function isFaultCommand(command: string): command is FaultCommand {
  return (FAULT_COMMANDS as readonly string[]).includes(command);
}

export interface FaultTargets {
  readonly links: LinkFaultInjector;
  readonly disk: FaultyFiles;
  /** The underlying file system without injected faults, on which bits are flipped. */
  readonly files: FileSystem;
  readonly data: string;
}

type FaultArgument = Readonly<Record<string, unknown>>;
type FaultResponseCallback = (error: ConcordError | null, value: unknown) => void;

const PEERS_FIELD = list(text(LIMITS.id_length_max), LIMITS.members_max);

/** The subdirectory of the data directory for files without a durable name, while writes are held in memory. */
const STAGING_DIRECTORY = '.unnamed';

export interface FaultOptions {
  readonly id: string;
  /** The node's data directory, which must exist. */
  readonly data: string;
  readonly members: ReadonlyMap<string, string>;
  /** If true, writes stay in memory until they are synced. Works only with the real file system. */
  readonly buffersUnsyncedWrites: boolean;
}

/** Wraps a node's environment, and returns it together with the controller that injects faults into it. */
export function createFaultyEnvironment(
  env: Environment,
  options: FaultOptions,
): { env: Environment; faults: FaultInjection } {
  const files = options.buffersUnsyncedWrites ? createVolatileFiles(join(options.data, STAGING_DIRECTORY)) : env.files;
  const disk = new FaultyFiles(files, env.scheduler);
  const peers = [...options.members.keys()].filter((id) => id !== options.id);
  const links = new LinkFaultInjector(peers);
  const faults = new FaultInjection({ links, disk, files, data: options.data });
  return { env: { ...env, files: disk, network: createFaultyNetwork(env, options.id, links) }, faults };
}

export class FaultInjection {
  readonly links: LinkFaultInjector;
  readonly #disk: FaultyFiles;
  readonly #files: FileSystem;
  readonly #dataDirectory: string;
  #throwingOperation: DeclaredOperation | undefined;
  readonly #appliedRequestIds: string[] = [];

  /** State machine hook: throws after the chosen operation's handler has changed the state, as a bug might. */
  readonly afterOperation = (number: number): void => {
    if (number === this.#throwingOperation?.operation.number)
      throw new Error(`injected exception in ${this.#throwingOperation.name}`);
  };

  constructor({ links, disk, files, data }: FaultTargets) {
    this.links = links;
    this.#disk = disk;
    this.#files = files;
    this.#dataDirectory = data;
  }

  activeFaults(): Fault[] {
    const rows: Fault[] = this.links.peers().flatMap((peer) => this.#linkFaults(peer));
    for (const client of this.links.clients.list())
      rows.push(createFaultRow({ fault: 'partition', way: 'both', client }));
    if (this.#disk.isFull) rows.push(createFaultRow({ fault: 'fill' }));
    if (this.#disk.sync_ms > 0) rows.push(createFaultRow({ fault: 'slow', ms: this.#disk.sync_ms }));
    if (this.#throwingOperation !== undefined)
      rows.push(createFaultRow({ fault: 'throw', operation: this.#throwingOperation.name }));
    return rows;
  }

  /** Responds with `{faults}` or the flipped byte. @throws ConcordError or FieldError, before changing anything */
  runAdminRequest(
    command: FaultCommand,
    argument: FaultArgument,
    forceTimeout: (group: string) => void,
    respond: FaultResponseCallback,
  ): void {
    if (command === 'flip') {
      this.#injectBitFlip(argument, respond);
      return;
    }
    const client = argument['client'] == null ? null : readField('client', text(LIMITS.name_length_max), argument);
    const id = argument['request_id'] == null ? null : readField('request_id', text(LIMITS.name_length_max), argument);
    if (id === null || !this.#appliedRequestIds.includes(id)) {
      if (command === 'timeout') forceTimeout(readField('group', text(LIMITS.group_length_max), argument));
      else this.#apply(command, argument, client);
      if (id !== null && this.#appliedRequestIds.push(id) > REQUEST_IDS_MAX) this.#appliedRequestIds.shift();
    }
    const connection = client === null ? {} : { connected: this.links.clients.isConnected(client) };
    respond(null, { faults: this.activeFaults(), ...connection });
  }

  #apply(command: Exclude<FaultCommand, 'flip' | 'timeout'>, argument: FaultArgument, client: string | null): void {
    switch (command) {
      case 'partition':
        if (client === null) this.#partition(argument);
        else this.links.clients.cut(client);
        break;
      case 'slow':
        this.#injectDelay(argument);
        break;
      case 'lose':
        this.#injectLoss(argument);
        break;
      case 'fill':
        this.#disk.isFull = true;
        break;
      case 'throw':
        this.#injectException(argument);
        break;
      case 'heal':
        if (client === null) this.#heal(argument);
        else this.links.clients.heal(client);
        break;
      case 'faults':
        break;
    }
  }

  #partition(argument: FaultArgument): void {
    const direction = readField('way', DIRECTION_FIELD, argument);
    const drops = {
      ...(direction === 'in' ? {} : { dropsOutgoing: true }),
      ...(direction === 'out' ? {} : { dropsIncoming: true }),
    };
    for (const peer of this.#selectPeers(argument)) this.links.set(peer, drops);
  }

  #injectDelay(argument: FaultArgument): void {
    const ms = readField('ms', u32, argument);
    if (ms > INJECTED_DELAY_MS_MAX) throw new FieldError(`ms must be at most ${INJECTED_DELAY_MS_MAX}`);
    if (readField('disk', flag, argument)) this.#disk.sync_ms = ms;
    else for (const peer of this.#selectPeers(argument)) this.links.set(peer, { delay_ms: ms });
  }

  #injectLoss(argument: FaultArgument): void {
    const loss_percent = readField('percent', PERCENT_FIELD, argument);
    for (const peer of this.#selectPeers(argument)) this.links.set(peer, { loss_percent });
  }

  #injectException(argument: FaultArgument): void {
    const name = readField('operation', text(LIMITS.name_length_max), argument);
    if (!Object.hasOwn(OPERATIONS, name))
      throw new FieldError(`unknown operation ${name}; expected a name such as queue.produce or lock.acquire`);
    this.#throwingOperation = findOperation(OPERATIONS[name as OperationName].number);
  }

  #heal(argument: FaultArgument): void {
    for (const peer of this.#selectPeers(argument)) this.links.heal(peer);
    if (argument['peers'] != null) return;
    this.links.clients.heal();
    this.#disk.isFull = false;
    this.#disk.sync_ms = 0;
    this.#throwingOperation = undefined;
  }

  #injectBitFlip(argument: FaultArgument, respond: FaultResponseCallback): void {
    const file = readField('file', text(LIMITS.name_length_max), argument);
    const offset = readField('offset', u53, argument);
    const bit = readField('bit', u32, argument);
    const relativePath = normalize(file);
    if (file === '' || isAbsolute(file) || relativePath.startsWith('..'))
      throw new FieldError('file must be a relative path inside the data directory');
    if (bit > 7) throw new FieldError('bit must be 0 to 7');
    flipBit(this.#files, join(this.#dataDirectory, relativePath), offset, bit, (error, flipped) => {
      if (error !== null) respond(new ConcordError('INVALID', `flip: ${file}, byte ${offset}: ${error.message}`), null);
      else respond(null, { file: relativePath, offset, ...flipped });
    });
  }

  /** Returns the peers that the argument names, or all peers if it names none. */
  #selectPeers(argument: FaultArgument): string[] {
    const all = this.links.peers();
    if (argument['peers'] == null) return all;
    const peers = readField('peers', PEERS_FIELD, argument);
    const unknown = peers.find((peer) => !all.includes(peer));
    if (unknown === undefined) return peers;
    throw new ConcordError('UNKNOWN_NODE', `${unknown} is not a peer of this node; its peers are ${all.join(', ')}`);
  }

  #linkFaults(peer: string): Fault[] {
    const { dropsOutgoing, dropsIncoming, delay_ms, loss_percent } = this.links.faultsOf(peer);
    const rows: Fault[] = [];
    if (dropsOutgoing || dropsIncoming)
      rows.push(
        createFaultRow({
          fault: 'partition',
          peer,
          way: dropsOutgoing && dropsIncoming ? 'both' : dropsOutgoing ? 'out' : 'in',
        }),
      );
    if (delay_ms > 0) rows.push(createFaultRow({ fault: 'slow', peer, ms: delay_ms }));
    if (loss_percent > 0) rows.push(createFaultRow({ fault: 'lose', peer, percent: loss_percent }));
    return rows;
  }
}

const DIRECTION_FIELD: Field<'both' | 'out' | 'in'> = {
  typeName: 'both, out or in',
  check(value) {
    if (value === 'both' || value === 'out' || value === 'in') return value;
    throw new FieldError(`expected ${this.typeName}`);
  },
};

const PERCENT_FIELD: Field<number> = {
  typeName: 'a number from 0 to 100',
  check(value) {
    if (typeof value === 'number' && value >= 0 && value <= 100) return value;
    throw new FieldError(`expected ${this.typeName}`);
  },
};

function readField<T>(name: string, field: Field<T>, argument: FaultArgument): T {
  try {
    return field.check(argument[name]);
  } catch (error) {
    throw error instanceof FieldError ? new FieldError(`${name}: ${error.message}`) : error;
  }
}

function createFaultRow(fault: Partial<Fault> & Pick<Fault, 'fault'>): Fault {
  return { peer: null, way: null, ms: null, percent: null, ...fault };
}
