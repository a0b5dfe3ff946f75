/** Selects the cluster that a batch runs on, and opens a session for each client of the batch. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../protocol/client/index.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { Env } from '../../../protocol/platform/env.js';
import { faultModeOf, type GlobalOptions } from '../../config/global-options.js';
import { ClusterHandle, Lazy } from '../../connection/cluster-handle.js';
import type { CommandContext } from '../../connection/command-call.js';
import { OwnLocks } from '../../connection/own-locks.js';
import { TargetSelection } from '../../connection/selection.js';
import type { Supervisor } from '../../supervisor/types.js';
import { compareNames, formatList } from '../../syntax/names.js';
import { BatchApps } from './apps.js';
import type { Batch, BatchTarget } from './batch.js';
import { createKillableEnv } from './killable-env.js';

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

interface BatchSession {
  readonly context: CommandContext;
  readonly cluster: Lazy<Cluster>;
  cutNetwork(): void;
}

/** The apps and client sessions of a batch. The sessions open on first use, and share one handle to the cluster. */
export class BatchSessions {
  readonly handle: ClusterHandle;
  readonly apps: BatchApps;
  readonly #ownsHandle: boolean;
  readonly #options: GlobalOptions;
  readonly #batch: Batch;
  readonly #sessionByClient = new Map<string, BatchSession>();
  readonly #pendingCloses: Promise<void>[] = [];
  #isClosed = false;

  /** A `borrowed` handle replaces `target`, and stays open. @throws ConcordError NOT_ALLOWED */
  constructor(batch: Batch, target: BatchTarget, options: GlobalOptions, borrowed?: ClusterHandle) {
    if (options.readonly && batch.apps.length > 0)
      throw new ConcordError(
        'NOT_ALLOWED',
        `${batch.file} was not run, because its apps could change anything, which is not allowed in read-only mode`,
      );
    this.#ownsHandle = borrowed === undefined;
    this.#options = options;
    this.#batch = batch;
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
    const existing = this.#sessionByClient.get(client);
    if (existing !== undefined) return existing.context;
    const killable = createKillableEnv(this.handle.loginEnv.env);
    const cluster = new Lazy(() => this.#connect(client, killable.env));
    const shared = this.handle.context;
    const context = { ...shared, view: new TargetSelection(), locks: new OwnLocks(), cluster: () => cluster.get() };
    this.#sessionByClient.set(client, { context, cluster, cutNetwork: killable.kill });
    return context;
  }

  /** Disconnects a client abruptly, without closing its session. Its next command opens a new session. */
  vanish(client: string): void {
    const session = this.#sessionByClient.get(client);
    this.#sessionByClient.delete(client);
    if (session === undefined) return;
    session.cutNetwork();
    // Clean up the local client object in the background. To the cluster, the client is already dead.
    this.#pendingCloses.push(closeSession(session));
  }

  /** Ends the apps and all sessions, which also stops the local nodes unless another process is attached to them. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.apps.close();
    await Promise.all([...this.#pendingCloses, ...[...this.#sessionByClient.values()].map(closeSession)]);
    if (this.#ownsHandle) await this.handle.close();
  }

  async #connect(client: string, env: Env): Promise<Cluster> {
    const sharedClient = await this.handle.context.cluster();
    const { cluster, clientId, follow, timeout } = this.#options;
    // Members are listed in order of discovery, but a step without a node must use the same cache in every run.
    const nodes = [...sharedClient.members].sort((a, b) => compareNames(a.id, b.id)).map(({ address }) => address);
    const ttl_ms = this.#batch.clients.find(({ name }) => name === client)?.ttl_ms ?? null;
    const connected = await connect({
      nodes,
      env: { ...env, usesTextbookCache: true },
      clientId: clientId === '' ? client : `${clientId}-${client}`,
      follow,
      timeout_ms: timeout,
      ...(cluster === '' ? {} : { cluster }),
      ...(ttl_ms === null ? {} : { ttl_ms }),
    });
    // The TUI outlives a cancelled batch, so a connection that opens too late must not stay open.
    if (this.#isClosed) await connected.close();
    return connected;
  }
}

async function closeSession({ cluster }: BatchSession): Promise<void> {
  await cluster.value?.close();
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
