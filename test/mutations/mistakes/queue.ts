/** Mistakes in the services: messages, those who wait for them, and state that is not the same on every replica. */
import type { Mutation } from '../mutation.js';

const BACKLOG = 'node/services/messages/backlog.ts';
const LANES = 'node/services/lanes.ts';
const MACHINE = 'node/services/group-machine.ts';
const QUEUES = 'node/services/queues/queues.ts';

export const QUEUE_MISTAKES: readonly Mutation[] = [
  {
    name: 'outcome-not-kept',
    mistake: 'What a waiting command came to is told once and not kept: with the connection the message is lost.',
    source: 'our own checklist: an outcome is kept until it is confirmed',
    edits: [
      {
        file: LANES,
        before: '    this.outcomes.put([session, number], outcome);\n    this.count(',
        after: '    this.outcomes.delete([session, number]);\n    this.count(',
      },
    ],
  },
  {
    name: 'waiter-served-twice',
    mistake: 'Who is handed a message stays in the line: the next message goes to it too, and nowhere.',
    source: 'our own checklist: whoever is served leaves the line',
    edits: [
      {
        file: QUEUES,
        before: '      this.waiters.remove(waiter);\n      if (effects.hasRoom(waiter.session)) return next;',
        after: '      if (effects.hasRoom(waiter.session)) return next;\n      this.waiters.remove(waiter);',
      },
    ],
  },
  {
    name: 'message-handed-to-an-ended-session',
    mistake: 'The waits of a session that ended stay in the line: messages are handed to nobody and lost.',
    source: 'Jepsen: a waiter looks at its session again after waiting',
    edits: [
      {
        file: QUEUES,
        before: '      this.waiters.endSession(session);\n',
        after: '',
      },
    ],
  },
  {
    name: 'abandoned-wait-still-served',
    mistake: 'A wait that was given up stays in the line: a message is handed to a caller who is gone.',
    source: 'our own checklist: whoever gives up leaves the line in the same entry',
    edits: [
      {
        file: MACHINE,
        before: '    for (const service of this.services) service.abandon?.(commands, at, this.effects);\n',
        after: '',
      },
    ],
  },
  {
    name: 'second-message-given-first',
    mistake: 'Of several messages the second one is given before the first: the queue is not first in, first out.',
    source: 'our own checklist: first in, first out',
    edits: [
      {
        file: BACKLOG,
        before: 'const slot = chunk.first();\n    return {',
        after: 'const slot = chunk.live > 1 ? chunk.next(chunk.first()) : chunk.first();\n    return {',
      },
    ],
  },
  {
    name: 'state-machine-reads-the-clock',
    mistake: 'A replica notes its own time in replicated state: no two replicas have the same.',
    source: 'etcd 3.5: members whose data differ; state machine replication, Schneider 1990',
    edits: [{ file: 'node/services/sessions.ts', before: 'opened: at.time }', after: 'opened: performance.now() }' }],
  },
  {
    name: 'wait-never-runs-out',
    mistake: 'Time alone brings no entry about: a dequeue from a queue in which nothing happens waits for ever.',
    source: 'our own checklist: cluster time passes though nobody writes',
    edits: [
      {
        file: 'node/replicas/replica.ts',
        before: 'if (!this.raft.settled || this.#tickProposed',
        after: 'if (this.#applied >= 0 || this.#tickProposed',
      },
    ],
  },
  {
    name: 'queue-taken-by-any-shard',
    mistake: 'A shard takes messages for a queue that lives elsewhere: they are acknowledged, and nobody finds them.',
    source: 'our own checklist: a name says where its queue is, and nothing else does',
    edits: [
      {
        file: 'node/shards/queue-shards.ts',
        before: 'if (place.group === group ||',
        after: 'if (shards > 0 ||',
      },
    ],
  },
  {
    name: 'loan-kept-when-given-up',
    mistake: 'What a dequeue took stays with it when its caller gives it up: nobody ever gets the message.',
    source: 'our own checklist: what was not returned is still the queue’s',
    edits: [
      {
        file: QUEUES,
        before: 'of pairs(messages)) cancelDelivery(this.stock, queue, id, delivery, at);',
        after: 'of pairs(messages)) if (id < 0) cancelDelivery(this.stock, queue, id, delivery, at);',
      },
    ],
  },
  {
    name: 'loan-lost-with-its-session',
    mistake: 'A message whose taker died before it confirmed goes with the session.',
    source: 'our own checklist: no acknowledged message is lost',
    edits: [
      {
        file: QUEUES,
        before: 'of pairs(messages)) cancelDelivery(stock, queue, id, delivery, at);',
        after: 'of pairs(messages)) if (delivery > 0) confirmAndDelete(stock, queue, id, at);',
      },
    ],
  },
  {
    name: 'confirmed-message-comes-back',
    mistake: 'What a session has confirmed still counts as lent when it ends: somebody else gets it too.',
    source: 'our own checklist: a message that was returned is its caller’s alone',
    edits: [
      {
        file: QUEUES,
        before: 'confirmAndDelete(this.stock, queue, id, at);',
        after: 'cancelDelivery(this.stock, queue, id, delivery, at);',
      },
    ],
  },
  {
    name: 'given-up-message-confirmed',
    mistake:
      'The library takes a dequeue for done that was given up and is answered with a message: the message is gone.',
    source: 'our own checklist: what was not returned is still the queue’s',
    edits: [
      {
        file: 'protocol/client/session/lane.ts',
        before: 'if (borrowed && call.void) {',
        after: 'if (borrowed && call.number < 0) {',
      },
    ],
  },
];
