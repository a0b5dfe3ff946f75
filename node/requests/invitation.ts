/** Gives an invited machine what it needs to join the cluster, and checks that the machine is reachable. */

import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { isAddress } from '../../protocol/platform/address.js';
import type { Environment } from '../environment/environment.js';
import { clusterName } from '../network/bootstrap.js';
import type { Groups } from '../replication/groups/groups.js';
import type { AdminResponder } from './admin.js';
import type { Redirects } from './redirects.js';

const CONNECT_TIMEOUT_MS = 3000;

/** What the joining node stores. The private key makes it a node, and any holder of an invitation can obtain it. */
export interface JoinGrant {
  readonly cert: string;
  readonly key: string;
  readonly ca: string;
  readonly tls_name: string;
  readonly cluster: string;
  /** A node ID that has never been used in this cluster. */
  readonly id: string;
  readonly nodes: readonly string[];
}

interface InvitationHost {
  readonly env: Environment;
  readonly options: { readonly id: string; readonly identity: { readonly cluster: string } };
  readonly groups: Groups;
  readonly redirects: Redirects;
}

export class InvitationHandler {
  readonly #host: InvitationHost;
  /** The number in the last node ID that was handed out. That node may not have joined yet. */
  #lastNodeNumber = 0;

  constructor(host: InvitationHost) {
    this.#host = host;
  }

  /** `argument` can contain `reach`, an address to test, or `id`, the node ID that the new node requests. */
  handle(argument: Readonly<Record<string, unknown>>, done: AdminResponder): void {
    const { certificate } = this.#host.env;
    const { reach, id } = argument;
    if (certificate === undefined)
      done(new ConcordError('INVALID', 'cannot invite a node: this cluster has no TLS certificate'), null);
    else if (typeof id === 'string' && this.#host.groups.clusterMap.allIds().includes(id))
      done(
        new ConcordError('NAME_TAKEN', `${id} is or was a member, and ids are never reused: choose another --id`),
        null,
      );
    else if (reach === undefined) done(null, this.#createGrant(certificate));
    else if (typeof reach !== 'string' || reach.length > LIMITS.address_length_max || !isAddress(reach))
      done(new ConcordError('INVALID', '`reach` must be an address of the form host:port'), null);
    else this.#checkReachable(reach, done);
  }

  #createGrant({ files, name }: NonNullable<Environment['certificate']>): JoinGrant {
    const cluster = clusterName(this.#host.options.identity.cluster);
    const nodes = this.#host.redirects.members().map(([, address]) => address);
    const numbers = this.#host.groups.clusterMap.allIds().map((id) => Number(/^n(\d+)$/.exec(id)?.[1] ?? 0));
    this.#lastNodeNumber = Math.max(this.#lastNodeNumber, ...numbers) + 1;
    return { ...files, tls_name: name, cluster, id: `n${this.#lastNodeNumber}`, nodes };
  }

  #checkReachable(address: string, done: AdminResponder): void {
    const { id } = this.#host.options;
    let isOpen = false;
    const socket = this.#host.env.network.connect(address, {
      open() {
        isOpen = true;
        socket.destroy();
      },
      data() {},
      drain() {},
      close(error) {
        timeout.cancel();
        const detail = error === null ? '' : `: ${error.message}`;
        if (isOpen) done(null, true);
        else done(new ConcordError('UNREACHABLE', `${id} cannot reach ${address}${detail}`), null);
      },
    });
    const timeout = this.#host.env.scheduler.after(CONNECT_TIMEOUT_MS, () => socket.destroy());
  }
}
