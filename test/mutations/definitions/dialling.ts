/** Mutations of the keepalive thread's connection: sessions that the client wrongly considers renewed. */
import type { Mutation } from '../mutation.js';

const RENEWER = 'protocol/client/keepalive/renewer.ts';
const TLS_SOURCE = 'a fleet of 2,000 TLS clients that lost its locks';
const ATTEMPTS_TEST = 'test/simulation/scenarios/network/connection-attempts.ci.test.ts';
const RENEWER_TEST = 'test/unit/protocol/client/keepalive/renewer.test.ts';

export const DIALLING_MUTATIONS: readonly Mutation[] = [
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
];
