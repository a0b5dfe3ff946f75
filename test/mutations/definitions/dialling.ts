/** Mutations that make clients flood a cluster that lacks a node, or find that node late. */
import type { Mutation } from '../mutation.js';

const SOURCE = 'a fleet of 2,000 clients that lost a node';
const TEST_FILE = 'test/simulation/scenarios/network/fleet.ci.test.ts';
const DIALER = 'protocol/client/links/dialer.ts';
const LINKS = 'protocol/client/links/links.ts';
const RENEWER = 'protocol/client/keepalive/renewer.ts';
const TLS_SOURCE = 'a fleet of 2,000 TLS clients that lost its locks';
const ATTEMPTS_TEST = 'test/simulation/scenarios/network/connection-attempts.ci.test.ts';
const RENEWER_TEST = 'test/unit/protocol/client/keepalive/renewer.test.ts';
const RETURNING_CLIENTS = 'node/monitoring/returning-clients.ts';
const RETURNING_CLIENTS_TEST = 'test/simulation/scenarios/network/returning-clients.ci.test.ts';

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
  {
    name: 'client-hedges-at-busy-node',
    description: "A client opens further connections to a node while its first waits in that node's accept queue.",
    source: TLS_SOURCE,
    edits: [{ file: DIALER, before: "relay === '' && !mayBeBalanced", after: "relay === '' && mayBeBalanced" }],
    caughtBy: { file: ATTEMPTS_TEST, title: 'are one for each node while all nodes are busy' },
  },
  {
    name: 'keepalive-thread-trusts-lost-connection',
    description: 'The keepalive thread waits on a connection that the network has lost, so the session expires.',
    source: TLS_SOURCE,
    edits: [{ file: RENEWER, before: 'return isUnderWay;', after: 'return isUnderWay || channel.isWelcomed;' }],
    caughtBy: { file: ATTEMPTS_TEST, title: 'stay few and keep the lock if the leader' },
  },
  {
    name: 'keepalive-thread-credits-later-keepalive',
    description:
      'The keepalive thread credits a late response to a later keepalive, so its lease outlasts the session.',
    source: TLS_SOURCE,
    edits: [{ file: RENEWER, before: 'if (sent_ms === undefined) ask();', after: 'ask();' }],
    caughtBy: { file: RENEWER_TEST, title: 'counts a late response from when its keepalive was sent' },
  },
  {
    name: 'keepalive-thread-stays-at-balanced-follower',
    description: 'The keepalive thread keeps the follower that a load balancer has chosen, and never finds the leader.',
    source: TLS_SOURCE,
    edits: [{ file: RENEWER, before: ' && (isRenewed || !route.isShared)', after: '' }],
    caughtBy: {
      file: 'test/simulation/scenarios/network/load-balancer.ci.test.ts',
      title: 'first sends their threads to a follower',
    },
  },
  {
    name: 'keepalive-threads-fill-their-reserve',
    description: 'A full node lets keepalive threads keep every reserved connection, so further threads get no turn.',
    source: TLS_SOURCE,
    edits: [
      {
        file: 'node/network/connection-slots.ts',
        before: 'const KEEPALIVE_REUSE_FRACTION = 1 / 2;',
        after: 'const KEEPALIVE_REUSE_FRACTION = 2;',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/network/full-node.ci.test.ts',
      title: 'than its reserve holds take turns',
    },
  },
  {
    name: 'client-trusts-unverified-certificate',
    description: 'A client sends its secret to a server because another server has a valid certificate of the same CA.',
    source: TLS_SOURCE,
    edits: [{ file: 'protocol/tls/dialer.ts', before: ' && verified === fingerprint', after: '' }],
    caughtBy: {
      file: 'test/unit/protocol/tls/tls-trust.test.ts',
      title: 'replaced by a valid one before the reconnect',
    },
  },
  {
    name: 'readiness-prolongs-outage',
    description: 'Nodes that have restarted together all wait for their clients, so a load balancer has no ready node.',
    source: TLS_SOURCE,
    edits: [
      {
        file: RETURNING_CLIENTS,
        before: "features.get(id, 'start') === ownValue(options.identity.met, id)",
        after: "features.get(id, 'start') !== ownValue(options.identity.met, options.id)",
      },
    ],
    caughtBy: { file: RETURNING_CLIENTS_TEST, title: 'does not wait after a restart of' },
  },
  {
    name: 'storm-evicts-started-handshake',
    description: 'At the limit, each new connection evicts a TLS handshake in progress, so that none completes.',
    source: TLS_SOURCE,
    edits: [
      {
        file: 'node/network/pending-handshakes.ts',
        before: 'this.#now() + STARTED_GRACE_MS',
        after: 'this.#now() - STARTED_GRACE_MS',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/network/connections-max.test.ts',
      title: 'give no new connection the place of a started handshake',
    },
  },
];
