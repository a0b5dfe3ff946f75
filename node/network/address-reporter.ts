/** Keeps this node's address on the cluster map equal to the address in its settings. */
import { parseAddress } from '../../protocol/address.js';
import { encode } from '../../protocol/codec.js';
import { OPERATIONS } from '../../protocol/operations.js';
import type { ClusterMap } from '../services/cluster/cluster-map.js';
import type { Network, NetworkOptions } from './network.js';

const MOVE = OPERATIONS['member.move'];
/** Interval between two comparisons with the map, ms. */
const CHECK_MS = 1000;

type Settings = Pick<NetworkOptions, 'id' | 'listen' | 'advertise'>;

/** The node's own session, in which it sends commands to the leader of `c`. */
interface OwnSession {
  runCommand(operation: number, body: Buffer, done: () => void): void;
}

export class AddressReporter {
  readonly #settings: Settings;
  readonly #network: Network;
  readonly #groups: { readonly clusterMap: ClusterMap };
  readonly #session: OwnSession;
  #checkAt = Number.NEGATIVE_INFINITY;

  constructor(settings: Settings, network: Network, groups: { readonly clusterMap: ClusterMap }, session: OwnSession) {
    this.#settings = settings;
    this.#network = network;
    this.#groups = groups;
    this.#session = session;
  }

  /** Called at the end of each turn in which `c` has a leader. */
  turn(now: number): void {
    if (now < this.#checkAt) return;
    this.#checkAt = now + CHECK_MS;
    const { members } = this.#network;
    const { clusterMap } = this.#groups;
    const own = clusterMap.member(this.#settings.id);
    const address = this.#address();
    // A map that is still being replayed can have any former address.
    if (own === undefined || own.state === 'removed' || clusterMap.changed < members.identity.asOf) return;
    if (own.address === address || members.features.outdated(MOVE.since) !== '') return;
    this.#checkAt = Number.POSITIVE_INFINITY;
    this.#session.runCommand(MOVE.number, encode([own.id, address, members.identity.incarnation]), () => {
      this.#checkAt = now + CHECK_MS;
    });
  }

  /** A host name in `listen` is kept, so that members resolve it again when they reconnect. */
  #address(): string {
    const { advertise, listen } = this.#settings;
    return advertise || (parseAddress(listen).port === 0 ? this.#network.address : listen);
  }
}
