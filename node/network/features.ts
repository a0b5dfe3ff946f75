/**
 * The features that members exchange in `hello` and `welcome`, each as `name:value`, and the versions that follow from
 * them. Every release ignores names that it does not know.
 */
import { ownValue } from '../../protocol/records.js';
import { ENTRIES_VERSION } from '../raft/run.js';
import type { Identity } from '../storage/identity.js';
import { entryVersionOf, findOutdatedMember, type VersionSources } from './outdated.js';

/** Maximum number of other members' versions in one `hello`: the first release accepts only 64 features. */
const RELAYED_VERSIONS_MAX = 56;

/**
 * `start`: name of the sender's present start. `met`: name of the newest start of the receiver that the sender has met. `election_ms`: the sender's election
 * timeout. `entries`: the newest version of log entries (raft/run.ts) that the sender understands. `entries_of_n2`: the newest version that n2 understands, as
 * far as the sender knows.
 */
type Feature = 'start' | 'met' | 'election_ms' | 'entries' | `entries_of_${string}`;

/** The value of a feature, '' when the other side did not send it. */
export function featureValue(features: readonly string[], name: Feature): string {
  return features.find((feature) => feature.startsWith(`${name}:`))?.slice(name.length + 1) ?? '';
}

/** The versions of entries that other members understand, as the sender tells them. */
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
  readonly #received = new Map<string, readonly string[]>();
  /** The newest entry version that each member has announced. */
  readonly #announcedVersions = new Map<string, number>();
  /** Entry versions that members have relayed, for members that this node may never have met. */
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
      entries: ENTRIES_VERSION,
    };
    return Object.entries(own)
      .flatMap(([name, value = '']) => (value === '' ? [] : [`${name}:${value}`]))
      .concat(relayed.slice(0, RELAYED_VERSIONS_MAX));
  }

  record(peer: string, features: readonly string[]): void {
    this.#received.set(peer, features);
    // The first release does not send this feature.
    this.#announcedVersions.set(peer, Number(featureValue(features, 'entries')) || 1);
    this.#relayedVersions = new Map([...this.#received.values()].flatMap(parseRelayedVersions));
  }

  has(peer: string): boolean {
    return this.#received.has(peer);
  }

  /** Returns '' if the member has not sent the feature. */
  get(peer: string, name: Feature): string {
    return featureValue(this.#received.get(peer) ?? [], name);
  }

  /** The election timeout of a member, ms; Infinity if it is unknown. */
  electionTimeoutOf(peer: string): number {
    return Number(this.get(peer, 'election_ms')) || Number.POSITIVE_INFINITY;
  }

  /** True if the member has announced support for entries of `version`, and for the messages introduced with them. */
  supports(peer: string, version: number): boolean {
    return (this.#announcedVersions.get(peer) ?? 1) >= version;
  }

  /** Returns a member that could not follow a log with entries of `version`, or '' (outdated.ts). */
  findOutdated(version: number, isVoter: (id: string) => boolean = () => true): string {
    return findOutdatedMember(Object.keys(this.#identity().members), this.#versionSources(), version, isVoter);
  }

  #versionSources(): VersionSources {
    return { announced: this.#announcedVersions, bootIds: this.#identity().met, relayed: this.#relayedVersions };
  }
}
