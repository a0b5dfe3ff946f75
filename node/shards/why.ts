/** Explains in one sentence why a queue or a key is where it is. */
import type { Explanation, Verdict } from './explain.js';

/** For example: `its hash selects shard s7, which the hash ring places on n3 n4 n2, skipping n1 (enough replicas already)`. */
export function whyInWords(name: string, { hashed, group, replicas, leader }: Explanation): string {
  const hash = hashed === name ? 'its hash' : `the hash of ${hashed}`;
  const lives = `${hash} selects shard ${group}, which the hash ring places on ${named(replicas, 'chosen')}`;
  const full = named(replicas, 'full');
  const room = named(replicas, 'room');
  const zone = named(replicas, 'zone');
  const past = [
    ...(zone === '' ? [] : [`skipping ${zone} (zone already has a replica)`]),
    ...(full === '' ? [] : [`skipping ${full} (enough replicas already)`]),
    ...(room === '' ? [] : [`skipping ${room} (to avoid moving a replica)`]),
  ];
  const first = leader.at(-1)?.node;
  const leads =
    leader.length > 1 ? [`; ${first} is the preferred leader, because ${leader[0]?.node} leads enough shards`] : [];
  return [[lives, ...past].join(', '), ...leads].join('');
}

function named(verdicts: readonly Verdict[], wanted: Verdict['verdict']): string {
  return verdicts
    .filter(({ verdict }) => verdict === wanted)
    .map(({ node }) => node)
    .join(' ');
}
