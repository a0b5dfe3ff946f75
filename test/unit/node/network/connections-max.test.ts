/** Tests a node's limits on connections and on pending handshakes. */
import { expect } from 'chai';
import { type Applicant, ConnectionSlots, connectionLimits } from '../../../../node/network/connection-slots.js';
import { PendingHandshakes } from '../../../../node/network/pending-handshakes.js';
import { fitConnections } from '../../../../protocol/config/memory-settings.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { Socket } from '../../../../protocol/platform/env.js';

const APPLICATION: Applicant = { kind: 'application', user: undefined, isAdmitted: false, isProxied: false };

function fill(slots: ConnectionSlots, applicant: Partial<Applicant>, count_max = 100_000) {
  const releases: (() => void)[] = [];
  while (releases.length < count_max) {
    const slot = slots.take({ ...APPLICATION, ...applicant });
    if (slot instanceof ConcordError) return { releases, count: releases.length, message: slot.message };
    releases.push(slot);
  }
  return { releases, count: count_max, message: '' };
}

describe('connection limits of a node', () => {
  const createSlots = (connections: number, descriptors?: number, isConnectionsDefault = false) =>
    new ConnectionSlots({ id: 'n1', connections, isConnectionsDefault }, descriptors, () => 2);

  it('keep the setting and full reserves under the file limit of the systemd unit', () => {
    expect(connectionLimits(65_536, 32_768)).to.include({ established: 32_768, admitted: 8192, keepalive: 16_384 });
  });

  for (const [descriptors, configured, released] of [
    [1024, 1024, 640],
    [4096, 3500, 3500],
    [65_536, 60_000, 60_000],
    [65_536, 65_536, 65_152],
  ] as const)
    it(`admit as many clients as release 0.8.0 for the setting ${configured} and ${descriptors} open files`, () => {
      for (const isProxied of [false, true]) {
        const slots = createSlots(configured, descriptors);
        expect(fill(slots, { isProxied }).count).to.equal(released - 2);
        expect(fill(slots, { kind: 'operator' }).count).to.equal(32);
      }
    });

  it('let the default make room for the reserves, but not below the default of release 0.8.0', () => {
    expect(connectionLimits(4096, 32_768, true).keepalive).to.be.above(400);
    expect(connectionLimits(1024, 32_768, true).established).to.equal(640);
    expect(connectionLimits(1500, 32_768, true).established).to.equal(1024);
  });

  it('leave file descriptors for files, with all reserves in use', () => {
    for (const descriptors of [1024, 4096, 65_536])
      for (const configured of [80, 1024, 3500, 60_000, 65_536]) {
        const { sockets, handshakes, admitted, keepalive } = connectionLimits(descriptors, configured);
        expect(sockets + handshakes + admitted + keepalive + 32).to.be.at.most(descriptors - 128);
        expect(Math.min(admitted, keepalive)).to.be.above(0);
      }
  });

  it('always allow enough connections for all members', () => {
    expect(connectionLimits(256)).to.include({ established: LIMITS.members_max + 16, handshakes: 48 });
  });

  it('count both sockets of a proxied connection against the file limit by default, and name that limit', () => {
    const direct = fill(createSlots(5000, 4096, true), {});
    expect(fill(createSlots(5000, 4096, true), { isProxied: true }).count).to.be.within(
      direct.count / 2,
      direct.count / 2 + 2,
    );
    expect(direct.message).to.include('open file limit of 4096');
  });

  it('admit 2,000 clients of one user and all of their keepalive threads on a node with 1 GiB', () => {
    const slots = createSlots(fitConnections(1 << 30));
    expect(fill(slots, { user: 'app' }, 2000).count).to.equal(2000);
    expect(fill(slots, { user: 'app', kind: 'keepalive', isAdmitted: true }, 2000).count).to.equal(2000);
  });

  it('give one user half of the setting and of each reserve', () => {
    const slots = createSlots(80);
    for (const user of ['ann', 'bob']) {
      expect(fill(slots, { user }).count).to.equal(39);
      expect(fill(slots, { user, kind: 'operator' }).count).to.equal(16);
      expect(fill(slots, { user, kind: 'keepalive' }).count).to.equal(20);
    }
    for (const user of ['ann', 'bob']) expect(fill(slots, { user, isAdmitted: true }).count).to.equal(10);
  });

  it('refill the reserve of admitted clients before they accept a new client', () => {
    const slots = createSlots(80);
    const { releases } = fill(slots, {});
    fill(slots, { isAdmitted: true }, 2);
    for (const release of releases.slice(0, 3)) release();
    expect(fill(slots, {}).count).to.equal(1);
  });
});

describe('pending handshakes', () => {
  let evicted: string[];
  beforeEach(() => {
    evicted = [];
  });
  const socketFrom = (host: string) =>
    ({ remote: `${host}:1`, certified: false, destroy: () => void evicted.push(host) }) as Socket;
  const addAll = (handshakes: PendingHandshakes, host: string, count: number) =>
    Array.from({ length: count }, () => handshakes.tryAdd(socketFrom(host))).filter(Boolean).length;

  it('allow an address one more for each of its clients, up to half of all', () => {
    const counts = [0, 10, 1000].map((clients) => {
      const handshakes = new PendingHandshakes(
        256,
        () => false,
        () => 0,
      );
      for (let i = 0; i < clients; i++) handshakes.countClient(socketFrom('nat'), 1);
      return addAll(handshakes, 'nat', 300);
    });
    expect(counts).to.deep.equal([32, 42, 128]);
  });

  it('of members and of hosts with clients survive a flood from many addresses', () => {
    const handshakes = new PendingHandshakes(
      256,
      (remote) => remote.startsWith('member'),
      () => 0,
    );
    handshakes.countClient(socketFrom('fleet'), 1);
    for (const host of ['member', 'fleet']) addAll(handshakes, host, 20);
    for (let i = 0; i < 100; i++) addAll(handshakes, `stranger${i}`, 32);
    expect(evicted).to.have.length(40 + 3200 - 256);
    expect(evicted).to.not.include('member').and.not.include('fleet');
  });

  describe('that fill the limit with queued TLS handshakes', () => {
    let now: number;
    let handshakes: PendingHandshakes;

    function queueAll(prefix: string, count: number): Socket[] {
      return Array.from({ length: count }, (_, i) => socketFrom(`${prefix}${i}`)).filter((socket) => {
        const isAdded = handshakes.tryAdd(socket);
        handshakes.setQueued(socket, true);
        return isAdded;
      });
    }

    beforeEach(() => {
      now = 0;
      handshakes = new PendingHandshakes(
        8,
        (remote) => remote.startsWith('member'),
        () => now,
      );
    });

    it('give no new connection the place of a started handshake, until that has stalled', () => {
      for (const socket of queueAll('early', 8).slice(3, 4)) handshakes.setQueued(socket, false);
      now = 1999;
      expect(queueAll('late', 5)).to.have.length(0);
      now = 2000;
      expect(queueAll('late', 5)).to.have.length(1);
      expect(evicted).to.deep.equal(['early3']);
    });

    it('make room for a member, whose place no stranger can then take', () => {
      queueAll('stranger', 8);
      expect(addAll(handshakes, 'member', 1)).to.equal(1);
      expect(queueAll('late', 5)).to.have.length(0);
      expect(evicted).to.deep.equal(['stranger7']);
    });

    it("leave half to other hosts if a fleet runs on the members' hosts", () => {
      queueAll('member', 8);
      expect(queueAll('other', 8)).to.have.length(4);
    });

    it('count a connection as skipped only if it closes before its handshake starts', () => {
      const sockets = queueAll('client', 8);
      for (const socket of sockets.slice(0, 3)) handshakes.setQueued(socket, false);
      for (const socket of [...sockets, ...sockets]) handshakes.delete(socket);
      expect(handshakes).to.include({ skippedCount: 5, size: 0 });
    });
  });
});
