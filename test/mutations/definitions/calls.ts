/** Mutations of a call's transitions: commands that run twice, and indefinite errors that are reported as definite. */
import type { Mutation } from '../mutation.js';

const CALL_FILE = 'protocol/client/session/calls/call.ts';
const PROGRESS_FILE = 'protocol/client/session/calls/call-progress.ts';
const CALL_TEST = 'test/unit/protocol/client/session/call.test.ts';
const source = 'A mutation trial on Concord 0.7.0';

export const CALL_MUTATIONS: readonly Mutation[] = [
  {
    name: 'call-leaves-batch-without-doubt',
    description: 'A call whose batch may have run is resent in the next session, so it runs twice.',
    source,
    edits: [{ file: PROGRESS_FILE, before: '    this.#isInDoubt = isInDoubt;\n', after: '' }],
    caughtBy: { file: CALL_TEST, title: 'keeps a call out of the next session only if its batch may have run' },
  },
  {
    name: 'call-keeps-old-sequence',
    description: 'A call keeps the sequence number of its previous session.',
    source,
    edits: [{ file: PROGRESS_FILE, before: '    this.#sequence = 0;\n', after: '' }],
    caughtBy: { file: CALL_TEST, title: 'starts the next session unsent, without a sequence number or a doubt' },
  },
  {
    name: 'pending-call-is-definite',
    description: 'A command that waits in the cluster fails with a definite error.',
    source,
    edits: [{ file: CALL_FILE, before: "this.isInFlight || this.stage === 'pending'", after: 'this.isInFlight' }],
    caughtBy: { file: CALL_TEST, title: 'is indefinite while in flight, in doubt, pending, or bound to run' },
  },
  {
    name: 'call-in-flight-is-definite',
    description: 'A command in flight fails with a definite error.',
    source,
    edits: [{ file: CALL_FILE, before: 'this.isInDoubt || this.isInFlight', after: 'this.isInDoubt' }],
    caughtBy: { file: CALL_TEST, title: 'is indefinite while in flight, in doubt, pending, or bound to run' },
  },
  {
    name: 'must-run-call-is-definite',
    description: 'A cancelled ack fails with a definite error, although the client still sends it.',
    source,
    edits: [{ file: CALL_FILE, before: '!this.mayHaveRun && !this.mustRun', after: '!this.mayHaveRun' }],
    caughtBy: { file: CALL_TEST, title: 'is indefinite while in flight, in doubt, pending, or bound to run' },
  },
];
