import { expect } from 'chai';
import type { Link, LinkRequest } from '../../../../../protocol/client/links/link.js';
import { CallProgress } from '../../../../../protocol/client/session/calls/call-progress.js';
import { FlowWindow } from '../../../../../protocol/client/session/lanes/flow-window.js';
import { stub } from '../../../../support/stub.js';

describe('progress of a call', () => {
  let call: CallProgress;
  let window: FlowWindow;
  let forgotten: number[];

  beforeEach(() => {
    call = new CallProgress();
    window = new FlowWindow();
    forgotten = [];
  });

  function send(): void {
    const link = stub<Link>({ register: () => 7, forget: (correlation) => void forgotten.push(correlation) });
    call.beginAttempt(window.beginAttempt(1_000_000, 0), link, stub<LinkRequest>());
  }

  it('rejects sending a call that has no sequence number, or an attempt in flight', () => {
    expect(send).to.throw('a call that is waiting cannot be sent');
    call.assignSequence(1);
    send();
    expect(send).to.throw('a call that is numbered and in flight cannot be sent');
  });

  it('rejects every transition of a finished call', () => {
    call.markDone();
    const transitions = [
      () => call.joinBatch(),
      () => call.leaveBatch(false),
      () => call.assignSequence(1),
      () => call.markPending(),
      () => call.resetForNextSession(),
      send,
    ];
    for (const transition of transitions) expect(transition).to.throw('a call that is done cannot');
  });

  for (const transition of ['abandonAttempt', 'forgetAttempt', 'markDone', 'resetForNextSession'] as const)
    it(`frees the window and the correlation id of an attempt in flight with ${transition}`, () => {
      call.assignSequence(1);
      send();
      expect(window.isOpen).to.equal(false);
      call[transition]();
      expect([window.isOpen, forgotten, call.isInDoubt]).to.deep.equal([true, [7], transition === 'abandonAttempt']);
    });
});
