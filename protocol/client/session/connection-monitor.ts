/**
 * Derives the connection state of an application's client from its links, and passes outages and refusals to the
 * long-running calls.
 */

import { ConcordError } from '../../errors.js';
import { CallbackTimer, UNSET_SLOT } from '../../platform/timer-heap.js';
import { allGroupNames, COORDINATION_GROUP } from '../../schema/routing.js';
import { SecretStore } from '../../secrets/secret-store.js';
import type { CloseReason } from '../../wire/connection.js';
import { isOtherAccountRefusal } from '../../wire/failure-cause.js';
import type { Link } from '../links/link.js';
import { callListener } from './callbacks.js';
import type { ClientService, ClusterConnection } from './connection.js';
import { registerListener } from './listeners.js';
import type { ConnectionInfo } from './types.js';

// Capture `queueMicrotask` now, because an application's tests may replace the global with a fake.
const { queueMicrotask } = globalThis;

/** The interval of the links' idle checks, with which the checks share a wakeup. */
const CHECK_INTERVAL_MS = 1000;
/** A refusal counts after this many checks in a row, during which every link has dialed again. */
const REFUSAL_CHECKS = 4;

export class ConnectionMonitor implements ClientService {
  readonly #connection: ClusterConnection;
  readonly #listeners = new Set<(info: ConnectionInfo) => void>();
  readonly #checkTimer = new CallbackTimer(() => this.#check());
  /** The addresses that have refused the client while its cluster was working. They are no sign of a restore. */
  readonly #strayAddresses = new Set<string>();
  #info: ConnectionInfo = { state: 'disconnected', error: undefined };
  #refusedChecks = 0;
  /** True if a node has reported the removal of the user since the last login. */
  #isUserRemoved = false;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    connection.watch(this);
  }

  get info(): ConnectionInfo {
    return this.#info;
  }

  /** @throws RangeError if the client already has the maximum number of listeners */
  addListener(listener: (info: ConnectionInfo) => void): () => void {
    return registerListener('onConnectionChange', this.#listeners, listener);
  }

  onLinkUp({ address }: Link): void {
    this.#strayAddresses.delete(address);
    this.#refusedChecks = 0;
    this.#isUserRemoved = false;
    this.#setState('connected');
    if (this.#checkTimer.slot === UNSET_SLOT) this.#connection.timers.setAligned(this.#checkTimer, CHECK_INTERVAL_MS);
  }

  onLinkDown(link: Link, _wasUp: boolean, { error }: CloseReason): void {
    const { links } = this.#connection;
    this.#isUserRemoved ||= error?.code === 'LOGIN_FAILED' && 'removedAt' in error.details;
    if (links.leaderLink(COORDINATION_GROUP) !== undefined && this.#refusalOf(link) !== undefined)
      this.#strayAddresses.add(link.address);
    if (this.#info.state === 'connected' && links.firstAvailable() === undefined) this.#setDisconnected();
  }

  onClosed(): void {
    this.#setState('closed');
  }

  #check(): void {
    const { timers, links } = this.#connection;
    timers.setAligned(this.#checkTimer, CHECK_INTERVAL_MS);
    const isConnected = links.firstAvailable() !== undefined;
    const refusal = isConnected ? undefined : this.#findRefusal();
    this.#refusedChecks = refusal === undefined ? 0 : this.#refusedChecks + 1;
    if (refusal !== undefined && this.#refusedChecks >= REFUSAL_CHECKS) {
      this.#setState('refused', refusal);
      this.#connection.onRefused(refusal);
      return;
    }
    if (!isConnected && this.#info.state !== 'disconnected') this.#setDisconnected();
    this.#reportOutages();
  }

  /** A restored cluster can have fewer nodes, so the refusal at one member's address is enough. */
  #findRefusal(): ConcordError | undefined {
    const { all } = this.#connection.links;
    const refusing = all.filter((link) => this.#refusalOf(link) !== undefined);
    const isMember = ({ node, address }: Link) => node !== '' && !this.#strayAddresses.has(address);
    const link = refusing.length === all.length ? refusing[0] : refusing.find(isMember);
    return link && this.#refusalOf(link);
  }

  /** Returns the permanent error with which the link's last connection was refused, if any. */
  #refusalOf({ address, lastFailure }: Link): ConcordError | undefined {
    if (lastFailure === undefined) return undefined;
    const { error, message, certificate } = lastFailure;
    const create = (code: 'WRONG_CLUSTER' | 'LOGIN_FAILED', advice: string) =>
      new ConcordError(code, `${address} refuses this client (${message}); ${advice}`, { details: { address } });
    const restoreAdvice = 'if the cluster was restored from a backup, restart the application';
    if (error?.code === 'WRONG_CLUSTER') return create('WRONG_CLUSTER', restoreAdvice);
    if (isOtherAccountRefusal(error)) return error ?? undefined;
    // A `secret` function can still return the next secret, for example when its file is updated after the cluster.
    const source = this.#connection.links.identity?.source;
    if (source instanceof SecretStore && source.isReloadable && !this.#isUserRemoved) return undefined;
    if (error?.code === 'LOGIN_FAILED') return create('LOGIN_FAILED', 'its user was removed or its secret has changed');
    // `concord-node setup --from` creates a new CA.
    return certificate === 'foreign_ca' ? create('WRONG_CLUSTER', restoreAdvice) : undefined;
  }

  #reportOutages(): void {
    const { links, longRunningCalls } = this.#connection;
    if (longRunningCalls.active.size === 0 || this.#info.state === 'closed') return;
    const errorByGroup = new Map<string, ConcordError>();
    for (const group of allGroupNames(links.shards)) {
      // A leader that refuses commands is trusted again between attempts, which can coincide with every check.
      const refusal = links.refusalBlockerFor(group);
      const blocker = links.sendBlockerFor(group) ?? (refusal && { ...refusal, code: 'NO_LEADER' as const });
      if (blocker !== undefined) errorByGroup.set(group, new ConcordError(blocker.code, blocker.message, blocker));
    }
    if (errorByGroup.size === 0) return;
    for (const call of longRunningCalls.active) {
      const error = errorByGroup.get(call.spec.groups.find((group) => errorByGroup.has(group)) ?? '');
      if (error !== undefined) call.onTemporaryError(error);
    }
  }

  #setDisconnected(): void {
    const { text, details } = this.#connection.links.unreachableReason;
    this.#setState('disconnected', new ConcordError('UNREACHABLE', `no connection to any node${text}`, { details }));
  }

  #setState(state: ConnectionInfo['state'], error?: ConcordError): void {
    if (state === this.#info.state || this.#info.state === 'closed') return;
    const info = { state, error };
    this.#info = info;
    // Listeners are application code, so they must not run while a frame is being read.
    for (const listener of this.#listeners)
      queueMicrotask(() => {
        if (this.#listeners.has(listener)) callListener('an onConnectionChange listener', listener, info);
      });
  }
}
