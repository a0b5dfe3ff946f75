/** Explains in one sentence why a queue or a key is where it is. */
import type { Explanation, Verdict } from './explain.js';

/** `its hash leads to s7, and the ring from there to n3 n4 n2, past n1, which has its share; n4 is to lead, for n3 leads its share`. */
export function whyInWords(name: string, { hashed, group, replicas, leader }: Explanation): string {
  const hash = hashed === name ? 'its hash' : `the hash of ${hashed}`;
  const lives = `${hash} leads to ${group}, and the ring from there to ${named(replicas, 'chosen')}`;
  const full = named(replicas, 'full');
  const room = named(replicas, 'room');
  const zone = named(replicas, 'zone');
  const past = [
    ...(zone === '' ? [] : [`past ${zone}, whose zone has a replica already`]),
    ...(full === '' ? [] : [`past ${full}, full with others`]),
    ...(room === '' ? [] : [`past ${room}, where it was not before`]),
  ];
  const first = leader.at(-1)?.node;
  const leads = leader.length > 1 ? [`; ${first} is to lead, for ${leader[0]?.node} leads enough`] : [];
  return [[lives, ...past].join(', '), ...leads].join('');
}

function named(verdicts: readonly Verdict[], wanted: Verdict['verdict']): string {
  return verdicts
    .filter(({ verdict }) => verdict === wanted)
    .map(({ node }) => node)
    .join(' ');
}
