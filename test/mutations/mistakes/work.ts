/** Mistakes with work queues: jobs that are lost, done twice, or given to two workers at a time. */
import type { Mutation } from '../mutation.js';

const MESSAGES = 'node/services/messages/messages.ts';
const ORDERS = 'node/services/queues/orders.ts';
const PRODUCING = 'node/services/queues/producing.ts';
const QUEUE = 'node/services/messages/message-queue.ts';
const DISPATCH = 'node/services/queues/dispatch.ts';
const SETTLEMENT = 'node/services/queues/settlement.ts';
const STOCK = 'node/services/queues/stock.ts';

export const WORK_MISTAKES: readonly Mutation[] = [
  {
    name: 'old-receipt-counts',
    mistake:
      'A worker that has lost its message acknowledges it while another one has it: if that one fails, the job is lost.',
    source: 'NATS: the acknowledgement of the first consumer will be considered',
    edits: [
      {
        file: SETTLEMENT,
        before: 'if (delivery < current || stateOf(word) === STATES.lent)',
        after: 'if (stateOf(word) === STATES.lent)',
      },
    ],
  },
  {
    name: 'worker-has-it-for-ever',
    mistake: 'Nothing wakes when the time of a worker is up: what it forgot comes to nobody.',
    source: 'nats-server#7680: messages that are stuck',
    edits: [
      {
        file: MESSAGES,
        before: 'this.first(CLOCKS.counted, time);',
        after: 'this.first(CLOCKS.counted, Math.min(time, 0));',
      },
    ],
  },
  {
    name: 'extension-forgotten',
    mistake: 'A worker is told that it has more time, and the message goes to another one when the first time is up.',
    source: 'OptimalBits/bull: stalled jobs that are done twice',
    edits: [
      {
        file: DISPATCH,
        before: 'const fate = { word: withState(word, STATES.taken), due: until,',
        after: 'const fate = { word: withState(word, STATES.taken), due: spot.chunk.fateOf(spot.slot).due || until,',
      },
    ],
  },
  {
    name: 'late-acknowledgement-ignored',
    mistake: 'A worker whose time was up is told that its message is done, and the next one gets it all the same.',
    source: 'our own checklist: nothing is delivered after its acknowledgement',
    edits: [
      {
        file: ORDERS,
        before: 'if (spot !== undefined) completeJob(stock, queue, spot, at);',
        after: 'if (spot !== undefined && how === ACKED.done) completeJob(stock, queue, spot, at);',
      },
    ],
  },
  {
    name: 'released-message-lost',
    mistake: 'What a worker gives back without a failure is gone.',
    source: 'our own checklist: no worker takes a job along',
    edits: [
      {
        file: ORDERS,
        before: 'if (release) releaseJob(this.stock, queue, spot, delay_ms ?? 0, at);',
        after: 'if (release) completeJob(this.stock, queue, spot, at);',
      },
    ],
  },
  {
    name: 'effects-without-their-acknowledgement',
    mistake: 'A worker that has lost its message produces what was to come of it all the same.',
    source: 'our own checklist: done as a whole or not at all',
    edits: [
      {
        file: ORDERS,
        before: 'this.whyNoReceipts(queue, receipts) ?? this.whyNoEffects(products, at)',
        after: 'this.whyNoEffects(products, at)',
      },
    ],
  },
  {
    name: 'effects-of-what-was-done',
    mistake: 'The acknowledgement of a message that is gone produces once more what has come of it.',
    source: 'a bug of ours',
    edits: [{ file: ORDERS, before: '      if (judged.spot === undefined) return notFound(queue, id);\n', after: '' }],
  },
  {
    name: 'lowest-priority-first',
    mistake: 'Messages of a low priority are given before those of a higher one.',
    source: 'our own checklist: 9 comes first',
    edits: [
      {
        file: QUEUE,
        before:
          'for (let priority = PRIORITY.highest; priority >= PRIORITY.lowest; priority--) {\n      const first = this.levels[priority]?.first();',
        after:
          'for (let priority = PRIORITY.lowest; priority <= PRIORITY.highest; priority++) {\n      const first = this.levels[priority]?.first();',
      },
    ],
  },
  {
    name: 'delay-forgotten',
    mistake: 'A message that nobody may get yet is given to whoever comes.',
    source: 'our own checklist: a delay is kept',
    edits: [{ file: STOCK, before: 'mortal(due > 0 ? withState(NEW, STATES.delayed) : NEW,', after: 'mortal(NEW,' }],
  },
  {
    name: 'dedup-id-forgotten',
    mistake: 'The id of a producer is forgotten too early: what it sends again is another job.',
    source: 'our own checklist: what was produced before is not produced again',
    edits: [
      {
        file: PRODUCING,
        before: 'at.time + settings.of(queue).dedup_window_ms',
        after: 'at.time + settings.of(queue).dedup_window_ms / 1000',
      },
      {
        file: 'node/services/queues/recent-ids.ts',
        before: '+ this.windowOf(queue);',
        after: '+ this.windowOf(queue) / 1000;',
      },
    ],
  },
  {
    name: 'limit-for-each-worker',
    mistake: 'So many messages as may be taken at once by all workers are given to each of them.',
    source: 'our own checklist: the limit is that of the queue',
    edits: [
      {
        file: DISPATCH,
        before: 'concurrency - (messages.find(queue)?.in(STATES.taken) ?? 0)',
        after: 'concurrency',
      },
    ],
  },
  {
    name: 'unreceived-jobs-fail',
    mistake: 'A job counts as failed that went to a worker which was dead already: after five of them it is given up.',
    source: 'a bug of ours',
    edits: [
      {
        file: SETTLEMENT,
        before: 'if (isUnconfirmed(word) && !stock.returned.unconfirmed(queue, spot.id)) {',
        after: 'if (isUnconfirmed(word) && spot.id < 0) {',
      },
    ],
  },
  {
    name: 'all-returned-jobs-fail',
    mistake: 'All jobs have failed that a worker had when it died: one that kills workers takes its neighbours along.',
    source: 'a bug of ours',
    edits: [
      {
        file: SETTLEMENT,
        before: "if (alone) failJob(stock, queue, spot, 'lost', delay_ms, at);",
        after: "if (spot.id > 0) failJob(stock, queue, spot, 'lost', delay_ms, at);",
      },
    ],
  },
  {
    name: 'delays-are-counted',
    mistake: 'The delay of a message stands still while the cluster does: it comes hours too late.',
    source: 'a bug of ours',
    edits: [
      {
        file: STOCK,
        before: 'produce(queue: string, product: Product, { date, rules }: Instant)',
        after: 'produce(queue: string, product: Product, { time: date, rules }: Instant)',
      },
      {
        file: 'node/services/messages/chunk.ts',
        before: 'return state === STATES.taken ? CLOCKS.counted : CLOCKS.date;',
        after: 'return state === STATES.gone ? CLOCKS.date : CLOCKS.counted;',
      },
    ],
    test: {
      file: 'test/simulation/lost-workers.test.ts',
      title: 'comes after its delay, though all nodes were stopped meanwhile',
    },
  },
];
