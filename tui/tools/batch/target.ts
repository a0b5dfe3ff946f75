/** Selects the cluster that a batch runs on, and opens a session for each client of the batch. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { faultModeOf, type GlobalOptions } from '../../config/global-options.js';
import type { ClientSessions } from '../../connection/client-sessions.js';
import { ClusterHandle } from '../../connection/cluster-handle.js';
import type { CommandContext } from '../../connection/command-call.js';
import type { Supervisor } from '../../supervisor/types.js';
import { formatList } from '../../syntax/names.js';
import { BatchApps } from './apps.js';
import type { Batch, BatchTarget } from './batch.js';

const STARTUP_TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 20;

export const DEFAULT_TEMP_TARGET: BatchTarget = { kind: 'temp', nodes: 3 };

/** Chooses the cluster for a batch. Command-line options take precedence over the batch file. */
export function chooseTarget(target: BatchTarget, { temp, connect, config, data }: GlobalOptions): BatchTarget {
  if (connect.length > 0) return { kind: 'connect', addresses: connect };
  if (temp) return target.kind === 'temp' ? target : DEFAULT_TEMP_TARGET;
  return config === null && data === null ? target : { kind: 'local' };
}

export function describeTarget(target: BatchTarget): string {
  switch (target.kind) {
    case 'temp':
      return `a temporary cluster of ${target.nodes === 1 ? 'one node' : `${target.nodes} nodes`}${target.settings?.replicas === undefined ? '' : ` with replication factor ${target.settings.replicas}`}`;
    case 'connect':
      return target.addresses.join(',');
    case 'local':
      return 'the local cluster';
  }
}

/** Returns a warning if the batch's `temp` has node settings, but the batch runs on another cluster. Otherwise null. */
export function describeUnusedSettings({ file, target: declared }: Batch, target: BatchTarget): string | null {
  if (declared.kind !== 'temp' || declared.settings === undefined || target.kind === 'temp') return null;
  const names = formatList(Object.keys(declared.settings));
  return `${file} sets ${names} only for a temporary cluster; the nodes of this cluster keep their own settings`;
}

/** The apps and client sessions of a batch. The sessions open on first use, and share one handle to the cluster. */
export class BatchSessions {
  readonly handle: ClusterHandle;
  readonly apps: BatchApps;
  readonly clients: ClientSessions;
  readonly #ownsHandle: boolean;

  /** A `borrowed` handle replaces `target`, and stays open. @throws ConcordError NOT_ALLOWED */
  constructor(batch: Batch, target: BatchTarget, options: GlobalOptions, borrowed?: ClusterHandle) {
    if (options.readonly && batch.apps.length > 0)
      throw new ConcordError(
        'NOT_ALLOWED',
        `${batch.file} was not run, because its apps could change anything, which is not allowed in read-only mode`,
      );
    this.#ownsHandle = borrowed === undefined;
    const { cluster, clientId, login, config, data: dataDirectory, follow, readonly, timeout } = options;
    // The file's mode, `hold-writes`, includes what `--faults` enables.
    const faults = (target.kind === 'temp' ? target.faults : undefined) ?? faultModeOf(options);
    this.handle =
      borrowed ??
      new ClusterHandle({
        connect: target.kind === 'connect' ? target.addresses : [],
        temp: target.kind === 'temp',
        startLocal: options.startLocal,
        place: options.place,
        ...(target.kind === 'temp' ? { nodes: target.nodes, settings: target.settings } : {}),
        ...(faults === undefined ? {} : { faults }),
        ...{ cluster, clientId, login, config, dataDirectory, follow, readonly, timeout_ms: timeout },
      });
    // While the TUI displays the batch's own cluster, the clients of its prompt are those of the batch.
    this.clients = borrowed?.createClientSessions() ?? this.handle.clients;
    for (const { name, ttl_ms } of batch.clients) this.clients.declare(name, ttl_ms);
    const connect = target.kind === 'connect' ? target.addresses : options.connect;
    this.apps = new BatchApps(batch.apps, this.handle.context, { ...options, connect });
  }

  /** Connects, and waits until a temporary cluster has all its nodes and leaders. @throws ConcordError */
  async open(target: BatchTarget, signal: AbortSignal): Promise<void> {
    // Await these in sequence: a supervisor error also fails the cluster connection, and must be raised only once.
    const supervisor = await this.handle.context.supervisor();
    const cluster = await this.handle.context.cluster();
    if (target.kind === 'temp') await waitUntilReady(cluster, supervisor, signal);
  }

  context(client: string): CommandContext {
    return this.clients.context(client);
  }

  vanish(client: string): void {
    this.clients.vanish(client);
  }

  /** Ends the apps and all sessions, which also stops the local nodes unless another process is attached to them. */
  async close(): Promise<void> {
    await this.apps.close();
    await (this.#ownsHandle ? this.handle : this.clients).close();
  }
}

async function waitUntilReady(cluster: Cluster, supervisor: Supervisor | null, signal: AbortSignal): Promise<void> {
  const nodes = () => supervisor?.nodes ?? [];
  const isReady = () =>
    cluster.members.filter((member) => member.connected).length === nodes().length &&
    cluster.groups.every((group) => cluster.leaderOf(group) !== '');
  const deadline = performance.now() + STARTUP_TIMEOUT_MS;
  while (!isReady() && !signal.aborted) {
    const failed = nodes().find((node) => node.state === 'failed');
    if (failed !== undefined || performance.now() > deadline) {
      const reasons = nodes().map(({ id, state, reason }) => `${id} is ${state}${reason === '' ? '' : `: ${reason}`}`);
      throw new ConcordError('START_FAILED', `the temporary cluster failed to start: ${reasons.join('; ')}`);
    }
    await sleep(POLL_INTERVAL_MS);
  }
}
