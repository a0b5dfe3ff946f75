/** Keeps this node's address on the cluster map equal to the address in its settings. */

import { parseAddress } from '../../protocol/platform/address.js';
import type { ClusterMap } from '../services/cluster/cluster-map.js';
import type { InternalClient } from './internal-client.js';
import type { NetworkOptions, NodeNetwork } from './network.js';

const CHECK_INTERVAL_MS = 1000;

type AddressSettings = Pick<NetworkOptions, 'id' | 'listen' | 'advertise'>;

export class AddressReporter {
  readonly #settings: AddressSettings;
  readonly #network: NodeNetwork;
  readonly #groups: { readonly clusterMap: ClusterMap };
  readonly #client: InternalClient;
  #nextCheckAt = Number.NEGATIVE_INFINITY;

  constructor(
    settings: AddressSettings,
    network: NodeNetwork,
    groups: { readonly clusterMap: ClusterMap },
    client: InternalClient,
  ) {
    this.#settings = settings;
    this.#network = network;
    this.#groups = groups;
    this.#client = client;
  }

  /** Call only while the coordination group has a leader. */
  onIterationEnd(now: number): void {
    if (now < this.#nextCheckAt) return;
    this.#nextCheckAt = now + CHECK_INTERVAL_MS;
    const { members } = this.#network;
    const { clusterMap } = this.#groups;
    const member = clusterMap.member(this.#settings.id);
    const address = this.#advertisedAddress();
    // A cluster map that is still being replayed can contain any former address of this node.
    if (member === undefined || member.state === 'removed' || clusterMap.changedIndex < members.identity.asOf) return;
    if (member.address === address) return;
    this.#nextCheckAt = Number.POSITIVE_INFINITY;
    this.#client.runCommand('member.move', [member.id, address, members.identity.incarnation], () => {
      this.#nextCheckAt = now + CHECK_INTERVAL_MS;
    });
  }

  /** A host name in `listen` stays unresolved, so that members resolve it again when they reconnect. */
  #advertisedAddress(): string {
    const { advertise, listen } = this.#settings;
    return advertise || (parseAddress(listen).port === 0 ? this.#network.address : listen);
  }
}
