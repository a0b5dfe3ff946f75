/** Boots a node from its data directory: reads its identity, opens its data and constructs the `Node`. */
import { basename } from 'node:path';
import { ConcordError } from '../../../protocol/errors.js';
import type { DataCorruption } from '../../../protocol/schema/node-state.js';
import { allGroupNames } from '../../../protocol/schema/routing.js';
import type { Callback, Environment, FileError } from '../../environment/environment.js';
import { hasMembersDigest, ShardCountConflict } from '../../network/bootstrap.js';
import { bootIdsAfterRollback } from '../../storage/boot-ids.js';
import type { StoreOpenAttempt } from '../../storage/crash-guard.js';
import { DataFileGuard } from '../../storage/data-file-guard.js';
import { CheckpointOverQuota } from '../../storage/disk-quota.js';
import { DataLostError, OlderCopyError } from '../../storage/errors.js';
import { type Identity, readIdentity, writeIdentity } from '../../storage/identity.js';
import type { NodeHandlers, NodeOptions } from '../config/node-options.js';
import { PendingSyncs } from '../monitoring/pending-syncs.js';
import { Node } from '../server/node.js';
import { IdentityWriter } from './identity-writer.js';
import { type LoadedIdentity, loadIdentity, startError } from './load-identity.js';
import { openData } from './open-data.js';

export interface BootOptions extends Omit<NodeOptions, 'identity' | 'initialMembers'> {
  readonly cluster: string;
  /** The addresses of all initial members, including this node. Empty for a node that joins a cluster. */
  readonly members: ReadonlyMap<string, string>;
  /** The number of shards, used only for a new cluster. */
  readonly shards: number;
  readonly segment_bytes: number;
  /** Corruption that this process found before it restarted the node. */
  readonly damaged?: readonly DataCorruption[];
}

/** Callbacks for the code that boots a node. `bootNode` persists the identity itself. */
export interface BootHandlers extends Pick<NodeHandlers, 'event'> {
  /**
   * The node cannot continue. If `isCorruptOrRolledBack(error)`, its files are closed and `damaged` names any
   * quarantined data. Booting again then repairs the node, provided it has peers to resync from.
   */
  fatal(error: Error, damaged: DataCorruption | null): void;
  /** Called with the identity at the start, and with each new identity before it is persisted. */
  readonly onIdentity?: ((identity: Identity) => void) | undefined;
}

/** Opens the data directory and constructs the node without starting it. Fails if the directory is unusable. */
export function bootNode(
  env: Environment,
  options: BootOptions,
  handlers: BootHandlers,
  done: Callback<Node | null>,
): void {
  loadIdentity(env, options, (identityError, loadedIdentity) => {
    if (identityError !== null || loadedIdentity === null) return done(identityError, null);
    const mismatch = checkInitialMembers(loadedIdentity.stored ?? loadedIdentity.identity, options);
    if (mismatch === null) openNode(env, options, loadedIdentity, handlers, done);
    else done(mismatch, null);
  });
}

function openNode(
  untrackedEnv: Environment,
  options: BootOptions,
  loadedIdentity: LoadedIdentity,
  handlers: BootHandlers,
  done: Callback<Node | null>,
): void {
  const syncs = new PendingSyncs(() => untrackedEnv.scheduler.now());
  const { data, segment_bytes } = options;
  const files = syncs.trackFiles(untrackedEnv.files);
  // Only a node that has a process of its own uses the real file system.
  const dataFiles = untrackedEnv.process === undefined ? null : new DataFileGuard(files, data);
  const env = { ...untrackedEnv, files: dataFiles?.files ?? files };
  const { event } = handlers;
  let hasFailed = false;
  let node: Node | null = null;
  let openAttempt: StoreOpenAttempt | null = null;
  const fatal = (cause: Error) => {
    if (hasFailed) return;
    hasFailed = true;
    const error = node === null || dataFiles === null ? cause : dataFiles.explain(cause);
    const quarantineAndReport = () =>
      identityWriter.close(() => prepareRepair(env, data, error, event, (damaged) => handlers.fatal(error, damaged)));
    // Close the data before quarantining it. Also finish the open attempt, because it ended in an error, not a crash.
    if (
      node !== null &&
      (isCorruptOrRolledBack(error) || error instanceof ShardCountConflict || error instanceof CheckpointOverQuota)
    )
      node.halt(() => {
        if (openAttempt === null) quarantineAndReport();
        else openAttempt.finish(quarantineAndReport);
      });
    else quarantineAndReport();
  };
  const identityWriter = new IdentityWriter(env, data, { event, fatal });
  openData(env, loadedIdentity, { data, segment_bytes, event, fatal }, (openError, opened) => {
    if (openError !== null || opened === null) return done(openError, null);
    const { identity } = opened;
    openAttempt = opened.openAttempt;
    handlers.onIdentity?.(identity);
    const saveIdentity: NodeHandlers['saveIdentity'] = (newest, onDurable) => {
      handlers.onIdentity?.(newest);
      identityWriter.persist(newest, onDurable);
    };
    const onStateLoaded = () =>
      opened.openAttempt.finish((error) => {
        openAttempt = null;
        if (error !== null) fatal(error);
      });
    const corruptions = [...(options.damaged ?? []), ...opened.corruptions];
    try {
      const initialMembers = hasMembersDigest(identity) ? identity.firstMembers : [...options.members.keys()];
      const shards = identity.shards || options.shards;
      if (options.isShardCountDefault === false && shards !== options.shards)
        event('shards setting ignored', { setting: options.shards, shards });
      const nodeOptions = { ...options, identity, initialMembers, shards };
      node = new Node(
        env,
        nodeOptions,
        { ...opened, corruptions, syncs, dataFiles },
        { event, fatal, saveIdentity, onStateLoaded },
      );
    } catch (error) {
      // The consensus core throws if the data on disk is inconsistent.
      fatal(error as Error);
      return;
    }
    done(null, node);
  });
}

export function isCorruptOrRolledBack(error: Error): boolean {
  return error instanceof OlderCopyError || (error as FileError).code === 'ROT';
}

/** Marks all groups for repair, and quarantines a corrupt state store so that the next boot does not read it again. */
function prepareRepair(
  env: Environment,
  data: string,
  error: Error,
  event: NodeHandlers['event'],
  done: (damaged: DataCorruption | null) => void,
): void {
  const { path = '' } = error as FileError & { path?: string };
  // A corrupt log needs no action here, because opening the log detects the corruption again.
  const isDamaged = isCorruptOrRolledBack(error) && !path.startsWith(`${data}/log/`);
  // A log that has lost its newest segments can look complete, so only this process knows that entries are missing.
  const hasLostLog = error instanceof DataLostError && error.part === 'log';
  if (!isDamaged && !hasLostLog) {
    done(null);
    return;
  }
  readIdentity(env.files, data, (readError, identity) => {
    if (readError !== null || identity === null || Object.keys(identity.members).length === 0) return done(null);
    const isRollback = error instanceof OlderCopyError;
    const starts = isRollback ? bootIdsAfterRollback(identity.starts, env.random) : identity.starts;
    writeIdentity(env.files, data, { ...identity, starts, repairing: allGroupNames(identity.shards) }, (writeError) => {
      if (writeError !== null || hasLostLog) return done(null);
      // An older copy is valid and only lacks later data, so nothing is quarantined.
      if (isRollback) {
        event('damaged', { part: 'folder', error: error.message });
        done(null);
        return;
      }
      env.stores.quarantine(`${data}/base`, (_, aside) => {
        if (aside === null) return done(null);
        event('damaged', { part: 'base', error: error.message, aside });
        done({ part: 'base', aside: basename(aside) });
      });
    });
  });
}

function checkInitialMembers(
  { cluster, firstMembers: storedMembers }: Identity,
  { data, members }: BootOptions,
): Error | null {
  const firstMembers = [...storedMembers].sort().join(', ');
  const configured = [...members.keys()].sort().join(', ');
  if (!hasMembersDigest({ cluster }))
    return configured === ''
      ? startError(`${data} is empty: list the initial members with --peers, or an existing member with --join`)
      : null;
  // The configured initial members must match the stored ones, because a majority of a shorter list is too small.
  if (configured === '' || firstMembers === configured) return null;
  return new ConcordError(
    'BAD_CONFIG',
    `${data} belongs to a cluster whose initial members are ${firstMembers}, not ${configured}: list the initial members in --peers`,
  );
}
