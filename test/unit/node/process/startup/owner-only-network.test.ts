/** Tests that the port of a local cluster's node accepts only its owner and root, and how clients report a refusal. */
import { once } from 'node:events';
import net from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect } from 'chai';
import { findAccountCheckObstacle, OwnerOnlyNetwork } from '../../../../../node/process/startup/owner-only-network.js';
import { connect } from '../../../../../protocol/client/index.js';
import type { ConcordError } from '../../../../../protocol/errors.js';
import { parseAddress } from '../../../../../protocol/platform/address.js';
import type { Listener } from '../../../../../protocol/platform/env.js';
import { cliHint } from '../../../../../tui/commands/runtime/error-hints.js';
import { describePortOwner, findPortOwner } from '../../../../../tui/supervisor/port-owner.js';
import { findFreeAddresses } from '../../../../../tui/supervisor/ports.js';
import { itIf, LINUX } from '../../../../support/conditional-tests.js';

const OWNER = 1000;
const STRANGER = 1001;

/** Starts a listener that echoes the first bytes of each connection that passes the check. */
async function listen(findUid: () => Promise<number | undefined>, unchecked_max?: number) {
  const counts = { accepted: 0 };
  const listener = await new Promise<Listener>((resolve, reject) =>
    new OwnerOnlyNetwork(OWNER, { findUid }, unchecked_max).listen(
      '127.0.0.1:0',
      (socket) => {
        counts.accepted++;
        const data = (chunk: Buffer) => {
          socket.write(Buffer.from(chunk));
          socket.end();
        };
        return { open() {}, data, drain() {}, close() {} };
      },
      (error, bound) => (bound === null ? reject(error) : resolve(bound)),
    ),
  );
  const dial = () => net.connect(parseAddress(listener.address)).on('error', () => {});
  return {
    counts,
    address: listener.address,
    dial,
    /** Resolves with all that the listener sends in response to `ping`. */
    ping() {
      const socket = dial();
      let response = '';
      socket.on('data', (chunk) => (response += chunk)).write('ping');
      return new Promise<string>((resolve) => socket.once('close', () => resolve(response)));
    },
    [Symbol.dispose]: () => listener.close(() => {}),
  };
}

/** A lookup that reports its start, and waits for the test to end it. */
function createPendingLookup() {
  const [started, verdict] = [Promise.withResolvers<void>(), Promise.withResolvers<number>()];
  const findUid = () => {
    started.resolve();
    return verdict.promise;
  };
  return { findUid, started: started.promise, end: verdict.resolve };
}

describe("the port of a local cluster's node", () => {
  for (const [account, uid] of Object.entries({ 'its owner': OWNER, root: 0 }))
    it(`serves ${account}, but handles no bytes before the check has ended`, async () => {
      const lookup = createPendingLookup();
      using port = await listen(lookup.findUid);
      const response = port.ping();
      await lookup.started;
      await nextTurn();
      expect(port.counts.accepted).to.equal(0);
      lookup.end(uid);
      expect(await response).to.equal('ping');
    });

  it('fails the connect of another account with the remedy, even while another node is down', async () => {
    using port = await listen(async () => STRANGER);
    const nodes = [...(await findFreeAddresses(1)), port.address];
    const error = (await connect({ nodes, timeout_ms: 600_000 }).catch((cause) => cause)) as ConcordError;
    expect([error.code, port.counts.accepted]).to.deep.equal(['LOGIN_FAILED', 0]);
    expect(error.message).to.match(/another account \(user ID 1000\), and refuses user ID 1001.*`concord-node`/);
    expect(cliHint(error)).to.include('Connect as its owner');
  });

  it('is identified by the supervisor of another account that needs the port', async () => {
    using port = await listen(async () => STRANGER);
    expect(describePortOwner(await findPortOwner(port.address))).to.equal('the local cluster of another account.');
  });

  for (const [problem, findUid] of Object.entries({
    'finds no socket': async (): Promise<undefined> => undefined,
    fails: () => Promise.reject(new Error('EMFILE')),
  }))
    it(`closes a connection without a refusal if the lookup ${problem}`, async () => {
      using port = await listen(findUid);
      expect([await port.ping(), port.counts.accepted]).to.deep.equal(['', 0]);
    });

  it('drops a connection that was reset during the check, because another socket can have taken its port', async () => {
    const lookup = createPendingLookup();
    using port = await listen(lookup.findUid);
    const socket = port.dial();
    await Promise.all([once(socket, 'connect'), lookup.started]);
    await once(socket.resetAndDestroy(), 'close');
    lookup.end(OWNER);
    expect([await port.ping(), port.counts.accepted]).to.deep.equal(['ping', 1]);
  });

  it('closes a new connection only while too many await their check', async () => {
    const lookup = createPendingLookup();
    using port = await listen(lookup.findUid, 1);
    const first = port.ping();
    await lookup.started;
    expect(await port.ping()).to.equal('');
    lookup.end(OWNER);
    expect([await first, await port.ping()]).to.deep.equal(['ping', 'ping']);
  });
});

describe('the test of whether a system can identify accounts', () => {
  const findObstacle = (owner: number, listedUid: number | undefined, uidMap = '0 0 4294967295\n') =>
    findAccountCheckObstacle('127.0.0.1:7101', owner, { findUid: async () => listedUid }, async (path) =>
      path.endsWith('uid_map') ? uidMap : '65534\n',
    );

  itIf({ ...LINUX, 'an account other than nobody': process.geteuid?.() !== 65_534 }, 'passes here', async () => {
    expect(await findAccountCheckObstacle('127.0.0.1:7101', process.geteuid?.() ?? 0)).to.equal(null);
  });

  it('fails if the tables omit a connection, or show it with another user ID', async () => {
    for (const uid of [undefined, 0]) expect(await findObstacle(OWNER, uid)).to.include('/proc/net/tcp');
  });

  it('fails in a user namespace only if the owner has the ID of unmapped accounts', async () => {
    expect(await findObstacle(65_534, 65_534, '65534 1000 1\n')).to.include('user namespace');
    expect([await findObstacle(65_534, 65_534), await findObstacle(0, 0, '0 1000 1\n')]).to.deep.equal([null, null]);
  });
});
