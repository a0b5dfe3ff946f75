/** The `name:value` features that members exchange in `hello` and `welcome`. Every release ignores unknown names. */
import { ownValue } from '../../protocol/util/records.js';
import { NEWEST_ENTRY_VERSION } from '../raft/entry-batch.js';
import type { Identity } from '../storage/identity.js';
import { entryVersionOf, findOutdatedMember, type VersionSources } from './entry-versions.js';

/** Maximum number of other members' versions in one `hello`, which can have 64 features. */
const RELAYED_VERSIONS_MAX = 56;

/**
 * `start`: the sender's current boot ID. `met`: the receiver's latest boot ID that the sender has seen. `election_ms`:
 * the sender's election timeout. `entries`: the highest log entry version that the sender supports. `entries_of_n2`:
 * the highest version that member n2 supports, as far as the sender knows.
 */
type Feature = 'start' | 'met' | 'election_ms' | 'entries' | `entries_of_${string}`;

/** Returns the value of a feature, or '' if the peer did not send it. */
export function featureValue(features: readonly string[], name: Feature): string {
  return features.find((feature) => feature.startsWith(`${name}:`))?.slice(name.length + 1) ?? '';
}

/** Returns the highest log entry version that the sender supports. The first release does not announce it. */
export function announcedVersion(features: readonly string[]): number {
  return Number(featureValue(features, 'entries')) || 1;
}

function parseRelayedVersions(features: readonly string[]): [id: string, version: number][] {
  return features.flatMap((feature): [string, number][] => {
    const [, id, version] = /^entries_of_(.+):(\d+)$/.exec(feature) ?? [];
    return id === undefined ? [] : [[id, Number(version)]];
  });
}

export class MemberFeatures {
  readonly #identity: () => Identity;
  readonly #election_ms: number;
  /** The features in each member's last `hello` or `welcome`. */
  readonly #featuresByPeer = new Map<string, readonly string[]>();
  readonly #announcedVersions = new Map<string, number>();
  /** Entry versions that peers have relayed, for members to which this node may never have connected. */
  #relayedVersions: ReadonlyMap<string, number> = new Map();

  constructor(identity: () => Identity, election_ms: number) {
    this.#identity = identity;
    this.#election_ms = election_ms;
  }

  featuresFor(peer: string): string[] {
    const { starts, met, members } = this.#identity();
    const relayed = Object.keys(members).flatMap((id) => {
      const version = id === peer ? undefined : entryVersionOf(id, this.#versionSources());
      return version === undefined ? [] : [`entries_of_${id}:${version}`];
    });
    const own = {
      start: starts.at(-1),
      met: ownValue(met, peer),
      election_ms: this.#election_ms,
      entries: NEWEST_ENTRY_VERSION,
    };
    return Object.entries(own)
      .flatMap(([name, value = '']) => (value === '' ? [] : [`${name}:${value}`]))
      .concat(relayed.slice(0, RELAYED_VERSIONS_MAX));
  }

  record(peer: string, features: readonly string[]): void {
    this.#featuresByPeer.set(peer, features);
    this.#announcedVersions.set(peer, announcedVersion(features));
    this.#relayedVersions = new Map([...this.#featuresByPeer.values()].flatMap(parseRelayedVersions));
  }

  has(peer: string): boolean {
    return this.#featuresByPeer.has(peer);
  }

  /** Returns '' if the member has not sent the feature. */
  get(peer: string, name: Feature): string {
    return featureValue(this.#featuresByPeer.get(peer) ?? [], name);
  }

  /** Returns a member's election timeout in ms, or Infinity if it is unknown. */
  electionTimeoutOf(peer: string): number {
    return Number(this.get(peer, 'election_ms')) || Number.POSITIVE_INFINITY;
  }

  /** Returns a member that could not replicate log entries of `version`, or '' if there is none. */
  findOutdatedMember(version: number, isVoter: (id: string) => boolean = () => true): string {
    return findOutdatedMember(Object.keys(this.#identity().members), this.#versionSources(), version, isVoter);
  }

  #versionSources(): VersionSources {
    return { announced: this.#announcedVersions, bootIds: this.#identity().met, relayed: this.#relayedVersions };
  }
}
