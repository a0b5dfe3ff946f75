import { expect } from 'chai';
import { RequestGate } from '../../../../../protocol/client/links/request-gate.js';
import { LIMITS } from '../../../../../protocol/limits.js';

const SHARE = 100_000;

describe('the request gate of a connection', () => {
  let gate: RequestGate;
  let sent: string[];
  let reservations: number[];

  function open(share: number): void {
    [sent, reservations] = [[], []];
    gate = new RequestGate({ isBlocked: () => false, reserve: (bytes) => reservations.push(bytes) }, share);
  }

  function request(flow: string, bytes: number): void {
    const send = () => {
      if (!gate.admit(flow, bytes, send)) return;
      gate.countInFlight(flow, 1);
      gate.onSent(sent.push(`${flow} ${bytes}`), bytes);
    };
    send();
  }

  beforeEach(() => open(SHARE));

  it('sends the requests of other flows while a large one waits for its reservation, and then returns the rest', () => {
    request('write', 500_000);
    request('write', 10);
    request('lock', 10);
    request('add', 50_000);
    expect(sent).to.deep.equal(['lock 10', 'add 50000']);
    gate.onCapacity(SHARE, reservations[0] ?? 0);
    expect(sent.slice(2)).to.deep.equal(['write 500000', 'write 10']);
    expect(reservations).to.deep.equal([500_000 + SHARE, 0]);
  });

  it('keeps freed room for the flow that has sent least', () => {
    for (let i = 0; i < 100; i++) request('write', 10_000);
    request('add', 30_000);
    for (const correlation of [1, 2, 3]) {
      gate.onResponse(correlation);
      gate.serve();
    }
    expect(sent.slice(10)).to.deep.equal(['add 30000']);
  });

  it('keeps one flow below the number of requests at which a node stops reading', () => {
    for (let i = 0; i < LIMITS.requests_max; i++) request('read', 10);
    request('lock', 10);
    expect(sent.indexOf('lock 10')).to.be.within(1, LIMITS.requests_max - 2);
    gate.countInFlight('read', -1);
    gate.serve();
    expect(sent.slice(-2)).to.deep.equal(['lock 10', 'read 10']);
  });

  it('reserves no room for a flow while it is at its limit of requests in flight', () => {
    for (let i = 0; i < LIMITS.requests_max; i++) gate.countInFlight('write', 1);
    request('write', 500_000);
    expect(reservations).to.deep.equal([]);
    for (let i = 0; i < LIMITS.requests_max; i++) gate.countInFlight('write', -1);
    gate.serve();
    expect(reservations).to.deep.equal([500_000 + SHARE]);
  });
});
