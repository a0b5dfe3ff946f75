/** Mutations of a call's transitions, and of the order in which calls start. */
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
    name: 'unsent-call-in-doubt',
    description: 'A call that has no attempt in flight becomes indefinite when its leader changes.',
    source,
    edits: [{ file: PROGRESS_FILE, before: 'if (this.isInFlight) this.markInDoubt();', after: 'this.markInDoubt();' }],
    caughtBy: { file: CALL_TEST, title: 'stays definite if it has no attempt to abandon' },
  },
  {
    name: 'call-keeps-old-sequence',
    description: 'A call keeps the sequence number of its previous session.',
    source,
    edits: [{ file: PROGRESS_FILE, before: '    this.#sequence = 0;\n', after: '' }],
    caughtBy: { file: CALL_TEST, title: 'starts the next session unsent, without a sequence number or a doubt' },
  },
  {
    name: 'call-keeps-old-doubt',
    description: 'A call stays in doubt about an attempt of its previous session.',
    source,
    edits: [{ file: PROGRESS_FILE, before: '    this.#isInDoubt = false;\n', after: '' }],
    caughtBy: { file: CALL_TEST, title: 'starts the next session unsent, without a sequence number or a doubt' },
  },
  {
    name: 'finished-call-keeps-link',
    description: 'A finished call keeps its link in memory.',
    source,
    edits: [{ file: PROGRESS_FILE, before: '    this.#link = undefined;\n', after: '' }],
    caughtBy: { file: CALL_TEST, title: 'drops its attempt, its link and its body when it finishes' },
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
  {
    name: 'call-changes-session-twice',
    description: 'A call moves from session to session without a bound.',
    source,
    edits: [{ file: CALL_FILE, before: '    this.#hasChangedSession = true;\n', after: '' }],
    caughtBy: {
      file: CALL_TEST,
      title: 'changes its session neither twice, nor after it has failed, nor if it is internal',
    },
  },
  {
    name: 'failed-call-changes-session',
    description: 'A call that has failed with a definite error runs in the next session.',
    source,
    edits: [{ file: CALL_FILE, before: ' && !this.isSettled &&', after: ' &&' }],
    caughtBy: {
      file: CALL_TEST,
      title: 'changes its session neither twice, nor after it has failed, nor if it is internal',
    },
  },
  {
    name: 'internal-call-changes-session',
    description: 'An internal command of one session runs in the next.',
    source,
    edits: [{ file: CALL_FILE, before: ' && !this.isInternal &&', after: ' &&' }],
    caughtBy: {
      file: CALL_TEST,
      title: 'changes its session neither twice, nor after it has failed, nor if it is internal',
    },
  },
  {
    name: 'call-rejected-twice',
    description: 'A call that is already settled is rejected again.',
    source,
    edits: [{ file: CALL_FILE, before: '    if (this.isSettled) return;\n', after: '' }],
    caughtBy: { file: CALL_TEST, title: 'settles once, and releases a result that arrives afterwards' },
  },
  {
    name: 'late-result-dropped',
    description: 'A result that arrives after a cancellation is never released.',
    source,
    edits: [
      {
        file: CALL_FILE,
        before: '      this.#deliverLateResult(response);\n      return false;',
        after: '      return false;',
      },
    ],
    caughtBy: { file: CALL_TEST, title: 'settles once, and releases a result that arrives afterwards' },
  },
  {
    name: 'result-kept-after-receipt-error',
    description: 'A lock or message stays held after `onReceipt` has failed its call.',
    source,
    edits: [
      {
        file: CALL_FILE,
        before: '      this.#deliverLateResult(response);\n      this.#reject',
        after: '      this.#reject',
      },
    ],
    caughtBy: { file: CALL_TEST, title: 'releases its result if `onReceipt` throws' },
  },
  {
    name: 'resolving-call-can-be-abandoned',
    description: 'A callback that closes the client abandons the call whose result it is receiving.',
    source,
    edits: [{ file: CALL_FILE, before: '    this.#isResolving = true;\n', after: '' }],
    caughtBy: { file: CALL_TEST, title: 'is resolving only while the callbacks run' },
  },
  {
    name: 'settled-call-keeps-signal',
    description: 'A settled call keeps listening to its signal, which leaks the call.',
    source,
    edits: [{ file: CALL_FILE, before: '    this.#unsubscribeAbort?.();\n', after: '' }],
    caughtBy: { file: CALL_TEST, title: 'ignores its signal once it has a result' },
  },
  {
    name: 'void-keeps-fence',
    description: 'The no-op that replaces an abandoned command keeps its fence, so it can be rejected.',
    source,
    edits: [{ file: CALL_FILE, before: "    this.fence = '';\n", after: '' }],
    caughtBy: { file: CALL_TEST, title: 'sends nothing of its command, fence or deadline once it is voided' },
  },
  {
    name: 'void-keeps-body',
    description: 'The no-op that replaces an abandoned command is sent with the argument of that command.',
    source,
    edits: [{ file: CALL_FILE, before: 'VOID_BODY;\n    this.#encodeBodyAt = undefined;', after: 'VOID_BODY;' }],
    caughtBy: { file: CALL_TEST, title: 'sends nothing of its command, fence or deadline once it is voided' },
  },
  {
    name: 'void-keeps-deadline',
    description: 'The no-op that replaces an abandoned command keeps the expired deadline.',
    source,
    edits: [{ file: CALL_FILE, before: 'this.isVoided || this.isInternal', after: 'this.isInternal' }],
    caughtBy: { file: CALL_TEST, title: 'sends nothing of its command, fence or deadline once it is voided' },
  },
  {
    name: 'lost-attempt-stays-in-flight',
    description: 'An attempt whose connection has closed stays in the flow window.',
    source,
    edits: [
      { file: CALL_FILE, before: '    this.endAttempt();\n    this.#owner.onLost', after: '    this.#owner.onLost' },
    ],
    caughtBy: { file: CALL_TEST, title: 'frees the window if its connection closes' },
  },
  {
    name: 'finished-call-keeps-body',
    description: 'A finished call keeps its body in memory while it stays in a send queue.',
    source,
    edits: [{ file: CALL_FILE, before: '    this.body = EMPTY_BODY;\n', after: '' }],
    caughtBy: { file: CALL_TEST, title: 'drops its attempt, its link and its body when it finishes' },
  },
  {
    name: 'bullmq-waiters-restart-unsorted',
    description: "After an outage, a worker's repeated call runs after its later calls.",
    source,
    edits: [
      {
        file: 'protocol/client/adapters/bullmq/connection.ts',
        before: '.sort((a, b) => a.position - b.position)',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/unit/protocol/bullmq-connection.test.ts',
      title: 'restarts a repeated call of a worker before a later call that was already waiting',
    },
  },
  {
    name: 'gateway-confirmation-not-urgent',
    description: 'The gateway confirms fetched jobs behind a backlog of adds, so they are requeued.',
    source,
    edits: [{ file: 'tui/tools/gateway/job-confirmation.ts', before: '    isUrgent: true,\n', after: '' }],
    caughtBy: {
      file: 'test/unit/tui/tools/gateway/job-confirmation.test.ts',
      title: 'confirms urgently, so that a backlog of adds cannot delay it until the jobs are requeued',
    },
  },
];
