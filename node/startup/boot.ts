/** Starts a node from its data folder: reads its identity, opens its data, then makes the node itself. */
import { basename } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { allGroupNames } from '../../protocol/groups.js';
import type { Damage } from '../../protocol/node-state.js';
import { isComplete } from '../network/bootstrap.js';
import { Node } from '../node.js';
import type { NodeHandlers, NodeOptions } from '../node-options.js';
import { OlderCopyError } from '../storage/errors.js';
import { type Identity, readIdentity, writeIdentity } from '../storage/identity.js';
import type { Opening } from '../storage/opening-guard.js';
import { startsOfRefilled } from '../storage/starts.js';
import type { Done, FileError, World } from '../world/world.js';
import { IdentityKeeper } from './identity-keeper.js';
import { openData } from './open-data.js';
import { type Own, ownIdentity, startError } from './own-identity.js';

/** Everything that a node is told when it starts. */
export interface BootOptions extends Omit<NodeOptions, 'identity' | 'initialMembers'> {
  readonly cluster: string;
  /** The addresses of all initial members, including this node. Empty for a node that joins a cluster. */
  readonly members: ReadonlyMap<string, string>;
  /** The number of shards of a new cluster. */
  readonly shards: number;
  /** Length of a log segment, bytes. */
  readonly segment_bytes: number;
  /** What was found damaged by an earlier node in this process. */
  readonly damaged?: readonly Damage[];
}

/** Events for the code that boots a node. The identity is kept here. */
export interface BootHandlers extends Pick<NodeHandlers, 'event'> {
  /**
   * The node cannot go on. If `isDamage(error)`, all its files are closed, and data that must not be read again was set aside (`damaged`): another start
   * repairs the node, if there are other members to refill from.
   */
  fatal(error: Error, damaged: Damage | null): void;
}

/** Opens the data folder and makes the node, which still has to be started. Fails when the folder cannot be used. */
export function boot(world: World, options: BootOptions, handlers: BootHandlers, done: Done<Node | null>): void {
  ownIdentity(world, options, (identityError, own) => {
    if (identityError !== null || own === null) return done(identityError, null);
    const wrong = wrongFirstMembers(own.stored ?? own.identity, options);
    if (wrong === null) openNode(world, options, own, handlers, done);
    else done(wrong, null);
  });
}

function openNode(world: World, options: BootOptions, own: Own, handlers: BootHandlers, done: Done<Node | null>): void {
  const { data, segment_bytes } = options;
  const { event } = handlers;
  let ended = false;
  let node: Node | null = null;
  let opening: Opening | null = null;
  const fatal = (error: Error) => {
    if (ended) return;
    ended = true;
    const forget = () =>
      keeper.close(() => forgetIfDamaged(world, data, error, event, (damaged) => handlers.fatal(error, damaged)));
    // Data that is to be set aside must not be open. End the opening too, since it was this error that stopped it and nothing worse.
    if (node !== null && isDamage(error))
      node.halt(() => {
        if (opening === null) forget();
        else opening.ended(forget);
      });
    else forget();
  };
  const keeper = new IdentityKeeper(world, data, { event, fatal });
  openData(world, own, { data, segment_bytes, event, fatal }, (openError, opened) => {
    if (openError !== null || opened === null) return done(openError, null);
    const { identity } = opened;
    opening = opened.opening;
    const saveIdentity: NodeHandlers['saveIdentity'] = (newest, kept) => keeper.remember(newest, kept);
    const loaded = () =>
      opened.opening.ended((error) => {
        opening = null;
        if (error !== null) fatal(error);
      });
    const corruptions = [...(options.damaged ?? []), ...opened.corruptions];
    try {
      const initialMembers = isComplete(identity) ? identity.firstMembers : [...options.members.keys()];
      const shards = identity.shards || options.shards;
      const told = { ...options, identity, initialMembers, shards };
      node = new Node(world, told, { ...opened, corruptions }, { event, fatal, saveIdentity, onStateLoaded: loaded });
    } catch (error) {
      // The data on the disk contradicts itself, so the core refuses to begin with it.
      fatal(error as Error);
      return;
    }
    done(null, node);
  });
}

/** True when data on the node's disk is damaged, or is an older copy. */
export function isDamage(error: Error): boolean {
  return error instanceof OlderCopyError || (error as FileError).code === 'ROT';
}

/** Prepares a repair. Damaged rows of the state store are found only when they are read, so the store is set aside: the next start must not read them again. */
function forgetIfDamaged(
  world: World,
  data: string,
  error: Error,
  event: NodeHandlers['event'],
  done: (damaged: Damage | null) => void,
): void {
  const { path = '' } = error as FileError & { path?: string };
  // Opening the log finds the damage again.
  if (!isDamage(error) || path.startsWith(`${data}/log/`)) {
    done(null);
    return;
  }
  readIdentity(world.files, data, (readError, identity) => {
    if (readError !== null || identity === null || Object.keys(identity.members).length === 0) return done(null);
    const isOlder = error instanceof OlderCopyError;
    const starts = isOlder ? startsOfRefilled(identity.starts, world.random) : identity.starts;
    writeIdentity(
      world.files,
      data,
      { ...identity, starts, repairing: allGroupNames(identity.shards) },
      (writeError) => {
        if (writeError !== null) return done(null);
        // Everything in an older copy is true; only later data is missing.
        if (isOlder) {
          event('damaged', { part: 'folder', error: error.message });
          done(null);
          return;
        }
        world.stores.setAside(`${data}/base`, (_, aside) => {
          if (aside === null) return done(null);
          event('damaged', { part: 'base', error: error.message, aside });
          done({ part: 'base', aside: basename(aside) });
        });
      },
    );
  });
}

function wrongFirstMembers({ cluster, firstMembers: first }: Identity, { data, members }: BootOptions): Error | null {
  const firstMembers = [...first].sort().join(', ');
  const named = [...members.keys()].sort().join(', ');
  if (!isComplete({ cluster }))
    return named === ''
      ? startError(`${data} is empty: list the initial members with --peers, or an existing member with --join`)
      : null;
  // With fewer members, a majority of them could be too small.
  if (named === '' || firstMembers === named) return null;
  return new ConcordError(
    'BAD_CONFIG',
    `${data} belongs to a cluster whose initial members are ${firstMembers}, not ${named}: list the initial members in --peers`,
  );
}
