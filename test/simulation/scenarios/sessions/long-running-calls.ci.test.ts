/** Tests that no operation that is declared as lasting or as a subscription leaves its caller waiting silently. */
import { expect } from 'chai';
import { isRetired, OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { CACHE_SESSION_TTL_MS } from '../../../../protocol/schema/services/cache.js';
import { casesOf } from './long-running-cases.js';
import {
  ALL_PERMISSIONS,
  collectWarnings,
  DisruptedCluster,
  ErrorLog,
  REPORT_LIMIT_MS,
  secretOf,
} from './long-running-fixture.js';

const LONG_RUNNING_OPERATIONS = Object.entries(OPERATIONS)
  .filter(([, { lasting, subscription }]) => lasting !== undefined || subscription !== undefined)
  .filter(([, operation]) => !isRetired(operation))
  // The case of `line.bind` opens this subscription.
  .filter(([name]) => name !== 'line.unbound')
  .map(([name]) => name as OperationName);
const CASES = LONG_RUNNING_OPERATIONS.flatMap((operation) => Object.entries(casesOf(operation)));

/**
 * Starts every case, and returns a function that gives the codes that a case has reported within 10 s of `disrupt`.
 * With `asOperator`, the calls use a node's certificate, because the simulated restore has no users.
 */
function runCases(disrupt: (cluster: DisruptedCluster) => unknown, asOperator = false): (title: string) => string[] {
  const logByTitle = new Map(CASES.map(([title]) => [title, new ErrorLog()]));
  before(async () => {
    const cluster = await DisruptedCluster.open();
    const connect = () => (asOperator ? cluster.connect() : cluster.connectAsAnn());
    // A revoked lock completes every `lock.news` of its session, and the library's lock owners have the commands' ids.
    const [newsClient, commandClient, libraryClient] = [await connect(), await connect(), await connect()];
    const otherClients = [await cluster.connect(), await cluster.connect()] as const;
    const lineOwner = await cluster.connect(undefined, CACHE_SESSION_TTL_MS);
    for (const [i, [title, item]] of CASES.entries()) {
      const isCommand = title.startsWith('the command');
      const { onError } = logByTitle.get(title) as ErrorLog;
      const context = {
        resourceName: `resource${i}/`,
        userClient: item.revocationCode === null ? newsClient : isCommand ? commandClient : libraryClient,
        otherClient: otherClients[isCommand ? 0 : 1],
        userCacheClient: commandClient,
        lineOwner,
        onError,
      };
      if (item.prepare !== undefined) await cluster.result(item.prepare(context));
      item.run(context).catch(onError);
    }
    await cluster.advance(1500);
    expect([...logByTitle].filter(([, { codes }]) => codes.length > 0)).to.deep.equal([]);
    await disrupt(cluster);
    await cluster.advance(REPORT_LIMIT_MS);
    cluster.closeWorkers();
    for (const log of logByTitle.values()) reported.set(log, log.distinctCodes);
  });
  const reported = new Map<ErrorLog | undefined, string[]>();
  return (title) => reported.get(logByTitle.get(title)) ?? [];
}

describe('long-running calls', () => {
  collectWarnings();

  it('have a test case for every operation that is declared as lasting or as a subscription', () => {
    expect(LONG_RUNNING_OPERATIONS.filter((name) => Object.keys(casesOf(name)).length === 0)).to.deep.equal([]);
  });

  describe('after a restore', () => {
    const codesOf = runCases((cluster) => cluster.restore(), true);
    for (const [title, { refusalCode = 'WRONG_CLUSTER' }] of CASES)
      it(`report the other cluster to ${title}`, () => expect(codesOf(title)).to.deep.equal([refusalCode]));
  });

  describe('after the permission is revoked', () => {
    const codesOf = runCases((cluster) => cluster.grant([['read', 'queue', 'other']]));
    for (const [title, { revocationCode = 'FORBIDDEN' }] of CASES)
      if (revocationCode === null) it(`do not disturb ${title}`, () => expect(codesOf(title)).to.deep.equal([]));
      else it(`report the revocation to ${title}`, () => expect(codesOf(title)).to.deep.equal([revocationCode]));
  });

  describe('after the secret has changed', () => {
    const codesOf = runCases((cluster) => cluster.grant(ALL_PERMISSIONS, secretOf('ann', 'y')));
    for (const [title, { refusalCode = 'LOGIN_FAILED' }] of CASES)
      it(`report the failed login to ${title}`, () => expect(codesOf(title)).to.deep.equal([refusalCode]));
  });

  describe('after the user is removed', () => {
    const codesOf = runCases((cluster) => cluster.result(cluster.operator.command('user.remove', ['ann'])));
    for (const [title] of CASES)
      it(`report the removal to ${title}`, () => expect(codesOf(title)).not.to.deep.equal([]));
  });

  for (const [outage, nodes, code] of [
    ['without a quorum', ['n2', 'n3'], 'NO_LEADER'],
    ['without any node', ['n1', 'n2', 'n3'], 'UNREACHABLE'],
  ] as const)
    describe(outage, () => {
      const codesOf = runCases((cluster) => nodes.map((id) => cluster.kill(id)));
      for (const [title] of CASES.filter(([, { reportsOutage }]) => reportsOutage))
        it(`report the outage to ${title}`, () => expect(codesOf(title)).to.deep.equal([code]));
    });

  for (const fault of ['kill', 'pause', 'stop'] as const)
    describe(`during a failover after the leader's ${fault}`, () => {
      const codesOf = runCases((cluster) => cluster[fault]('n1'));
      it('report nothing', () => {
        const cases = CASES.filter(([, { reportsOutage }]) => reportsOutage);
        expect(cases.flatMap(([title]) => codesOf(title).map((code) => `${title}: ${code}`))).to.deep.equal([]);
      });
    });
});
