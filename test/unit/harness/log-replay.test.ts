/** Tests that the simulator's log replay counts only the commands that a lane has executed. */
import { expect } from 'chai';
import {
  encodeCombinedCommandEntry,
  encodeFirstCommandEntry,
  encodeSweepEntry,
} from '../../../node/engine/log-entries.js';
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { createShardMachine } from '../../../node/state-machine/create-machines.js';
import { encode } from '../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../protocol/limits.js';
import { OPERATIONS, type OperationName } from '../../../protocol/schema/operations.js';
import { encodeEnvelope } from '../../../protocol/wire/envelope.js';
import { replayLog } from '../../simulation/checkers/log-replay.js';

const SESSION = 1;

function envelope(lane: number, name: OperationName, argument: unknown, overrides = {}): Buffer {
  const header = {
    group: 's0',
    session: SESSION,
    lane,
    confirmed: 0,
    name: '',
    fence: '',
    principal: '',
    ...overrides,
  };
  return encodeEnvelope({ ...header, deadline_ms: 5000, operation: OPERATIONS[name].number, body: encode(argument) });
}

const command = (...args: Parameters<typeof envelope>) => encodeFirstCommandEntry(10, envelope(...args));
const confirm = (lane: number, overrides = {}) => command(lane, 'lane.confirm', [[2]], overrides);

/** Takes a message with command 2, applies `entries`, and ends the session. Returns true if the message is requeued. */
function replayDelivery(entries: readonly Buffer[]): boolean {
  const log = [
    command(1, 'queue.enqueue', [encode('job')]),
    command(2, 'queue.take', [0]),
    ...entries,
    encodeSweepEntry(20, [SESSION]),
  ].map((entry, i) => {
    return { entry, at: { index: i + 1, term: 1, time: 0, version: NEWEST_ENTRY_VERSION }, createdAt: undefined };
  });
  const machine = createShardMachine('s0');
  for (const { entry, at } of log) machine.applyEntry(entry, at);
  expect(replayLog('s0', log, 1)).to.equal(machine.fingerprint());
  const size = machine.read(OPERATIONS['queue.size'].number, encode([]));
  return size.form === 'result' && size.bytes.equals(encode(1));
}

describe("the simulator's log replay", () => {
  const fullWindow = Array.from({ length: LIMITS.window_max - 2 }, (_, i) => command(i + 3, 'lane.void', []));
  const ignored = {
    'is rejected with LANE_GAP': [confirm(4)],
    'is rejected with WINDOW_FULL': [...fullWindow, confirm(LIMITS.window_max + 1)],
    'arrives after its cancellation': [command(3, 'lane.void', []), confirm(3)],
    'gets the cached result of another command': [confirm(1)],
    'has an invalid fencing token': [confirm(3, { fence: 'invalid' })],
    'names another Raft group': [confirm(3, { group: 's1', confirmed: 2 })],
  };
  for (const [condition, entries] of Object.entries(ignored))
    it(`ignores a confirmation that ${condition}`, () => {
      expect(replayDelivery(entries), 'requeued').to.equal(true);
    });

  const counted = {
    'has the next sequence number': [confirm(3)],
    'is retried after LANE_GAP': [confirm(4), command(3, 'lane.void', []), confirm(4)],
    'is unsequenced': [confirm(0)],
    'precedes a rejected command in one entry': [
      encodeCombinedCommandEntry([envelope(0, 'lane.confirm', [[2]]), envelope(4, 'lane.void', [])]),
    ],
    'is the watermark of a command that is rejected with LANE_GAP': [command(4, 'lane.void', [], { confirmed: 2 })],
  };
  for (const [condition, entries] of Object.entries(counted))
    it(`counts a confirmation that ${condition}`, () => {
      expect(replayDelivery(entries), 'requeued').to.equal(false);
    });
});
