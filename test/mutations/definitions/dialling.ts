/** Mutations that make clients flood a cluster that lacks a node, or find that node late. */
import type { Mutation } from '../mutation.js';

const SOURCE = 'a fleet of 2,000 clients that lost a node';
const TEST_FILE = 'test/simulation/scenarios/network/fleet.ci.test.ts';
const DIALER = 'protocol/client/links/dialer.ts';
const LINKS = 'protocol/client/links/links.ts';

export const DIALLING_MUTATIONS: readonly Mutation[] = [
  {
    name: 'client-relays-to-down-node',
    description: 'A client asks a node to relay to a member that this node reports as down.',
    source: SOURCE,
    edits: [{ file: LINKS, before: '!futile.includes(address)', after: '!futile.includes(node)' }],
    caughtBy: { file: TEST_FILE, title: 'never through a relay, and reconnect when it returns' },
  },
  {
    name: 'client-trusts-minority-on-down-nodes',
    description: 'A client waits for a node without a quorum to report the return of the majority.',
    source: SOURCE,
    edits: [
      { file: LINKS, before: "? 'none' : 'possible'", after: "? 'none' : 'none'" },
      { file: LINKS, before: 'connected.length === 1 &&', after: 'connected.length === -1 &&' },
    ],
    caughtBy: { file: TEST_FILE, title: 'a node without a quorum reports as down' },
  },
  {
    name: 'client-relays-to-full-node',
    description: 'A client that a node has refused at its connection limit tries again through a relay.',
    source: SOURCE,
    edits: [{ file: DIALER, before: 'isNodeFull(reason) || !this', after: '!this' }],
    caughtBy: { file: TEST_FILE, title: 'at its connection limit' },
  },
];
