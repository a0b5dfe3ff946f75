/** A simulated cluster with users, in which an operator can disrupt long-running calls. */
import type { Cluster } from '../../../../protocol/client/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import type { ClientIdentity } from '../../../../protocol/platform/env.js';
import type { PackedPermission } from '../../../../protocol/schema/services/users.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { patch } from '../../../support/stub.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader } from '../scenario-helpers.js';

/** The time within which a long-running call must report that it no longer works. */
export const REPORT_LIMIT_MS = 10_000;
export const ALL_PERMISSIONS: PackedPermission[] = [['write', 'all', '*']];

export const secretOf = (user: string, character = 'x') => `${user}@sim/${character.repeat(43)}`;

/** Collects the codes of the errors that an application receives. */
export class ErrorLog {
  readonly codes: string[] = [];
  readonly onError = (error: unknown) => void this.codes.push((error as ConcordError).code);

  get distinctCodes(): string[] {
    return [...new Set(this.codes)];
  }
}

export class DisruptedCluster extends SimulatedCluster {
  operator!: Cluster;
  #clientCount = 0;
  #hasSecondCluster = false;

  /** Starts three nodes, of which n1 leads every Raft group. User ann has all permissions. */
  static async open(shards = 1): Promise<DisruptedCluster> {
    const cluster = new DisruptedCluster(1, { shards });
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', ...cluster.groups);
    cluster.operator = await cluster.connect();
    await cluster.grant(ALL_PERMISSIONS);
    return cluster;
  }

  /** Connects with a node's certificate, unless `identity` is set. By default, the session outlasts every test. */
  connect(identity?: ClientIdentity, ttl_ms = 60_000): Promise<Cluster> {
    return this.result(this.client(`client${this.#clientCount++}`, { ttl_ms }, identity));
  }

  connectAsAnn(): Promise<Cluster> {
    return this.connect({ user: 'ann', secret: () => Buffer.from(secretOf('ann')), trust: null });
  }

  async grant(rights: PackedPermission[], secret = secretOf('ann')): Promise<void> {
    await this.result(this.operator.command('user.set', ['ann', rights, 0, hashSecret(secret), 0]));
  }

  /** Replaces a node with the only node of a new cluster that has the same name. */
  startOtherCluster(id: string): void {
    this.#hasSecondCluster = true;
    this.network.tap = null;
    patch(this.raftChecker, { checkCheckpoint: () => {} });
    this.kill(id);
    this.replaceDisk(id);
    this.startWithMembers(id, [id]);
  }

  /** Simulates a restore as a client sees it: a new cluster answers at one address, and no node at the others. */
  restore(): void {
    for (const id of ['n2', 'n3']) this.kill(id);
    this.startOtherCluster('n1');
  }

  /** The Raft checks follow one cluster only. */
  protected override check(): void {
    if (this.#hasSecondCluster) this.time.recentlyRunProcesses.length = 0;
    super.check();
  }
}

/** Collects the process warnings of each test in the enclosing suite, instead of printing them. */
export function collectWarnings(): string[] {
  const messages: string[] = [];
  let listeners: NodeJS.WarningListener[] = [];
  before(() => {
    listeners = process.listeners('warning');
    process.removeAllListeners('warning').on('warning', ({ message }) => messages.push(message));
  });
  beforeEach(() => messages.splice(0));
  after(() => {
    process.removeAllListeners('warning');
    for (const listener of listeners) process.on('warning', listener);
  });
  return messages;
}
