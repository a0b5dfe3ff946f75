/** Keeps this node's address on the cluster map equal to the address in its settings. */
import { parseAddress } from '../../protocol/address.js';
import { encode } from '../../protocol/codec.js';
import { OPERATIONS } from '../../protocol/operations.js';
import type { ClusterMap } from '../services/cluster/cluster-map.js';
import type { Network } from './network.js';

const MOVE = OPERATIONS['member.move'];
/** Interval between two comparisons with the map, ms. */
const CHECK_MS = 1000;

export interface AddressReporterHost {
  map(): ClusterMap;
  /** Sends a command to the leader of `c`. */
  order(operation: number, body: Buffer, done: () => void): void;
}

export class AddressReporter {
  readonly #settings: { readonly id: string; readonly listen: string; readonly advertise?: string };
  readonly #network: Network;
  readonly #host: AddressReporterHost;
  #checkAt = Number.NEGATIVE_INFINITY;

  constructor(
    settings: { readonly id: string; readonly listen: string; readonly advertise?: string },
    network: Network,
    host: AddressReporterHost,
  ) {
    this.#settings = settings;
    this.#network = network;
    this.#host = host;
  }

  /** Called at the end of each turn in which `c` has a leader. */
  turn(now: number): void {
    if (now < this.#checkAt) return;
    this.#checkAt = now + CHECK_MS;
    const { members } = this.#network;
    const map = this.#host.map();
    const own = map.member(this.#settings.id);
    const address = this.#address();
    // A map that is still being replayed can have any former address.
    if (own === undefined || own.state === 'removed' || map.changed < members.identity.asOf) return;
    if (own.address === address || members.outdated(MOVE.since, () => true) !== '') return;
    this.#checkAt = Number.POSITIVE_INFINITY;
    this.#host.order(MOVE.number, encode([own.id, address, members.identity.incarnation]), () => {
      this.#checkAt = now + CHECK_MS;
    });
  }

  /** A host name in `listen` is kept, so that members resolve it again when they reconnect. */
  #address(): string {
    const { advertise, listen } = this.#settings;
    return advertise || (parseAddress(listen).port === 0 ? this.#network.address : listen);
  }
}
