import { expect } from 'chai';
import type { Link } from '../../../../../protocol/client/links/link.js';
import { Call, type CallOwner, type CommandSpec } from '../../../../../protocol/client/session/calls/call.js';
import { FlowWindow } from '../../../../../protocol/client/session/lanes/flow-window.js';
import type { CallResponse } from '../../../../../protocol/client/session/types.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../../protocol/errors.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { stub } from '../../../../support/stub.js';

describe('the transitions of a call', () => {
  const response = stub<CallResponse>();
  let events: string[];
  beforeEach(() => {
    events = [];
  });
  const record = (event: string) => () => void events.push(event);

  function createCall(overrides: Partial<CommandSpec> = {}, isInternal = false): Call {
    const owner = stub<CallOwner>({ abandon: record('abandoned'), onLost: record('lost') });
    const spec = {
      operation: OPERATIONS['queue.produce'].number,
      name: 'jobs',
      body: encode([1]),
      fence: '',
      toResult: () => 1,
      onLateResult: record('late'),
    };
    const call = new Call(owner, { ...spec, ...overrides }, 0, { node: '', isInternal });
    call.setCallbacks(record('resolved'), record('rejected'));
    return call;
  }

  function send(call: Call, window = new FlowWindow()): Call {
    call.assignSequence(1);
    call.beginAttempt(window.beginAttempt(1_000_000, 0), stub<Link>({ register: () => 7, forget() {} }), call);
    return call;
  }

  it('keeps a call out of the next session only if its batch may have run', () => {
    for (const mayHaveRun of [true, false]) {
      const call = createCall();
      call.joinBatch();
      call.leaveBatch(mayHaveRun);
      expect(call).to.include({ stage: 'waiting', isDefinite: !mayHaveRun, canChangeSession: !mayHaveRun });
    }
  });

  it('is indefinite while in flight, in doubt, pending, or bound to run', () => {
    const [inDoubt, pending] = [send(createCall()), send(createCall())];
    inDoubt.abandonAttempt();
    pending.forgetAttempt();
    pending.markPending();
    const calls = [send(createCall()), inDoubt, pending, createCall({ mustRun: true })];
    expect(calls.map((call) => call.isDefinite)).to.deep.equal([false, false, false, false]);
  });

  it('stays definite if it has no attempt to abandon', () => {
    const call = createCall();
    call.abandonAttempt();
    expect(call.isDefinite).to.equal(true);
  });

  it('frees the window if its connection closes', () => {
    const window = new FlowWindow();
    const call = send(createCall(), window);
    call.onLost();
    expect([call.isInFlight, window.isOpen, events]).to.deep.equal([false, true, ['lost']]);
  });

  it('starts the next session unsent, without a sequence number or a doubt', () => {
    const call = send(createCall({ spansSessions: true }));
    call.abandonAttempt();
    call.resetForNextSession();
    expect(call).to.include({ stage: 'waiting', sequence: 0, isInDoubt: false, canChangeSession: true });
  });

  it('changes its session neither twice, nor after it has failed, nor if it is internal', () => {
    const [moved, failed] = [createCall(), createCall()];
    moved.resetForNextSession();
    failed.reject(new ConcordError('CANCELLED'));
    expect([moved, failed, createCall({}, true)].map((call) => call.canChangeSession)).to.deep.equal([
      false,
      false,
      false,
    ]);
  });

  it('settles once, and releases a result that arrives afterwards', () => {
    const call = createCall();
    call.reject(new ConcordError('CANCELLED'));
    call.reject(new ConcordError('CLOSED'));
    expect(call.resolve(response)).to.equal(false);
    expect(events).to.deep.equal(['rejected', 'late']);
  });

  it('releases its result if `onReceipt` throws', () => {
    expect(createCall({ onReceipt: () => expect.fail() }).resolve(response)).to.equal(false);
    expect(events).to.deep.equal(['late', 'rejected']);
  });

  it('is resolving only while the callbacks run', () => {
    const call: Call = createCall({ onReceipt: () => void events.push(`resolving: ${call.isResolving}`) });
    call.resolve(response);
    expect([events, call.isResolving]).to.deep.equal([['resolving: true', 'resolved'], false]);
  });

  it('ignores its signal once it has a result', async () => {
    const [call, controller] = [createCall(), new AbortController()];
    const result = call.createPromise(controller.signal);
    call.resolve(response);
    controller.abort();
    expect([await result, events]).to.deep.equal([1, []]);
  });

  it('sends nothing of its command, fence or deadline once it is voided', () => {
    const call = createCall({ fence: 'deploy:7', encodeBodyAt: () => encode([2]) });
    call.at_ms = 1;
    call.convertToNoop();
    const noop = createCall({ operation: OPERATIONS['lane.void'].number, body: encode([]) }, true);
    expect(call.encodeAttempt('s0', 1, 0, 0, '')).to.deep.equal(noop.encodeAttempt('s0', 1, 0, 0, ''));
  });

  it('drops its attempt, its link and its body when it finishes', () => {
    const call = send(createCall());
    call.finish();
    expect([call.stage, call.isInFlight, call.link, call.body.length]).to.deep.equal(['done', false, undefined, 0]);
  });
});
