/** Tests a snapshot transfer between two nodes whose messages are lost, duplicated and reordered. */
import { expect } from 'chai';

import { ROWS_VERSION } from '../../../../../node/engine/tables/row-store.js';
import { RowPacker } from '../../../../../node/environment/packed-rows.js';
import type { StateStore, StoredRow, StoreTransaction } from '../../../../../node/environment/state-store.js';
import type { CheckpointPhase } from '../../../../../node/replication/snapshots/live-reader.js';
import { SnapshotReceiver } from '../../../../../node/replication/snapshots/receiver.js';
import { SnapshotSender } from '../../../../../node/replication/snapshots/sender.js';
import type { MessageOf, WireMessage } from '../../../../../protocol/wire/messages.js';
import { stub } from '../../../../support/stub.js';

const ROW_BYTES = 100_000;
/** A row of this size spans two snapshot chunks. */
const LARGE_ROW_BYTES = 200_000;
const ROW_COUNT = 5;
/** A delay after which the sender has failed a transfer to an unresponsive receiver. */
const PAST_TRANSFER_TIMEOUT_MS = 40_000;
/** A delay after which the sender has probed an unresponsive receiver. */
const PAST_PROBE_DELAY_MS = 5000;

/** A state store with a few rows that records which key spaces were written and dropped. */
class FakeStore implements Pick<StateStore, 'get' | 'read' | 'begin' | 'drop'> {
  readonly writtenSpaces: number[] = [];
  readonly droppedSpaces: number[] = [];
  rowBytes = ROW_BYTES;
  /** If not null, commits do not complete, and their callbacks are collected here. */
  heldCommits: (() => void)[] | null = null;

  get(): Buffer {
    return Buffer.alloc(this.rowBytes);
  }

  read(_: number, after: Buffer | null) {
    const rows = Array.from(
      { length: ROW_COUNT },
      (_, i): StoredRow => ({ key: Buffer.from([i]), value: Buffer.alloc(this.rowBytes, i) }),
    ).slice((after?.[0] ?? -1) + 1);
    return { next: () => rows.splice(0, 1), close() {} };
  }

  begin(): StoreTransaction {
    return {
      add: (space) => this.writtenSpaces.push(space),
      commit: (_, done) => (this.heldCommits === null ? done(null) : void this.heldCommits.push(() => done(null))),
      abort() {},
    };
  }

  drop(space: number): void {
    this.droppedSpaces.push(space);
  }
}

describe('snapshot transfer', () => {
  let now: number;
  let term: number;
  let reserveBytes: number;
  /** The space for rows that are not committed yet. */
  let spareBytes: number;
  let checkpointPhase: CheckpointPhase;
  let tryDiscardState: (onFreed: () => void) => boolean;
  let events: string[];
  let senderStore: FakeStore;
  let receiverStore: FakeStore;
  let sender: SnapshotSender;
  let receiver: SnapshotReceiver;
  /** Messages that were sent but not yet delivered. */
  let toReceiver: WireMessage[];
  let toSender: WireMessage[];

  function newSender(): SnapshotSender {
    const configuration = { voters: ['n1', 'n2', 'n3'], outgoing: [], learners: [] };
    const metadata = { space: 1, index: 9, term: 1, time: 0, configuration, rows: ROWS_VERSION.oldest };
    return new SnapshotSender(stub(senderStore), {
      now: () => now,
      term: () => term,
      checkpoint: () => metadata,
      checkpointPhase: () => checkpointPhase,
      onAborted: () => {},
      isNeeded: (group) => group !== 'caught up',
      send: (_, message) => toReceiver.push(message),
      onSent: (_, to, index) => events.push(`${to} has ${index}`),
      onFailed: (_, to) => events.push(`${to} failed`),
      fatal: (error) => {
        throw error;
      },
    });
  }

  beforeEach(() => {
    now = 0;
    term = 1;
    reserveBytes = 0;
    spareBytes = Number.POSITIVE_INFINITY;
    checkpointPhase = 'idle';
    tryDiscardState = () => false;
    events = [];
    toReceiver = [];
    toSender = [];
    senderStore = new FakeStore();
    receiverStore = new FakeStore();
    let space = 0;
    sender = newSender();
    receiver = new SnapshotReceiver(stub(receiverStore), {
      now: () => now,
      send: (_, message) => toSender.push(message),
      acceptLeader: () => true,
      wantsSnapshot: () => true,
      wantsRebuild: () => true,
      canInstall: () => true,
      commitIndex: () => 0,
      isDiscarded: (group) => group === 'discarded',
      reserveBytes: () => reserveBytes,
      hasSpaceFor: (bytes) => bytes <= spareBytes,
      tryDiscardState: (_group, _offered, _bytes, onFreed) => tryDiscardState(onFreed),
      onNoSpace: () => {},
      newSpace: () => ++space,
      whenCheckpointIdle: (_, start) => start(),
      onInstalled: (_, metadata, leaderTerm) =>
        events.push(`installed ${metadata.index} of a leader of term ${leaderTerm}`),
      onUnreadable: (_, from, { message }) => events.push(`that of ${from}: ${message}`),
      fatal: (error) => {
        throw error;
      },
    });
  });

  /** Runs 100 rounds that each deliver the pending messages not matched by `lost`, advance time and run the sender. */
  function exchangeMessages(lost: (message: WireMessage) => boolean = () => false): void {
    for (let i = 0; i < 100; i++) {
      for (const message of toReceiver.splice(0)) {
        if (lost(message)) continue;
        if (message.kind === 'snapshot_offer') receiver.onOffer('n1', message);
        if (message.kind === 'snapshot_rows') receiver.onRows('n1', message);
      }
      for (const message of toSender.splice(0))
        if (message.kind === 'snapshot_ack' && !lost(message)) sender.onAck('n2', message);
      now += 5;
      sender.onIterationEnd();
    }
  }

  function exchangeMessagesUntilEnd(): void {
    const end = now + PAST_TRANSFER_TIMEOUT_MS;
    while (sender.activeCount > 0 && now < end) exchangeMessages();
  }

  it('installs the snapshot on the receiver', () => {
    sender.start('s0', 'n2');
    exchangeMessages();
    expect(events).to.deep.equal(['installed 9 of a leader of term 1', 'n2 has 9']);
  });

  for (const kind of ['snapshot_offer', 'snapshot_rows', 'snapshot_ack'])
    it(`completes if the first ${kind} is lost, because the sender probes the receiver`, () => {
      let lost = false;
      sender.start('s0', 'n2');
      exchangeMessages((message) => {
        const first = !lost && message.kind === kind;
        lost ||= first;
        return first;
      });
      now += PAST_PROBE_DELAY_MS;
      sender.onIterationEnd();
      exchangeMessages();
      expect(events).to.deep.equal(['installed 9 of a leader of term 1', 'n2 has 9']);
      expect(new Set(receiverStore.writtenSpaces), 'into one space').to.deep.equal(new Set([1]));
    });

  it('writes every chunk even if a chunk arrives after its predecessor was lost', () => {
    const sent = new Set<number>();
    sender.start('s0', 'n2');
    const isFirstAttemptOfChunk2 = (message: WireMessage) => {
      if (message.kind !== 'snapshot_rows' || sent.has(message.sequence)) return false;
      sent.add(message.sequence);
      return message.sequence === 2;
    };
    exchangeMessages(isFirstAttemptOfChunk2);
    expect(sent).to.include(3);
    now += PAST_PROBE_DELAY_MS;
    exchangeMessages();
    expect(events).to.deep.equal(['installed 9 of a leader of term 1', 'n2 has 9']);
    expect(receiverStore.writtenSpaces, 'one write for each row').to.have.length(ROW_COUNT);
  });

  it('fails after a long timeout if the receiver is unresponsive, so that other transfers can start', () => {
    sender.start('s0', 'n2');
    exchangeMessages((message) => message.kind === 'snapshot_rows' && message.head.length > 0);
    expect(sender.logNeededAfter('s0')).to.equal(9);
    now += PAST_TRANSFER_TIMEOUT_MS;
    sender.onIterationEnd();
    expect(events).to.deep.equal(['n2 failed']);
    expect(sender.logNeededAfter('s0')).to.equal(Number.POSITIVE_INFINITY);
  });

  /** Delivers the messages in order over a slow link. Returns the sequence numbers of the delivered chunks. */
  function transferInOrder(chunk_s: number, offer_s: number): number[] {
    const sequences: number[] = [];
    sender.start('s0', 'n2');
    while (events.length < 2 && now < 3_600_000) {
      const [message] = toReceiver.splice(0, 1);
      const seconds = message === undefined ? 1 : message.kind === 'snapshot_rows' ? chunk_s : offer_s;
      for (let second = 0; second < seconds; second++) {
        now += 1000;
        sender.onIterationEnd();
      }
      if (message?.kind === 'snapshot_offer') receiver.onOffer('n1', message);
      if (message?.kind === 'snapshot_rows') {
        sequences.push(message.sequence);
        receiver.onRows('n1', message);
      }
      for (const ack of toSender.splice(0)) sender.onAck('n2', ack as MessageOf<'snapshot_ack'>);
    }
    expect(events).to.deep.equal(['installed 9 of a leader of term 1', 'n2 has 9']);
    return sequences;
  }

  it('completes on a link that takes minutes for each few chunks, and sends no chunk twice', () => {
    expect(transferInOrder(25, 1)).to.deep.equal([1, 2, 3, 4, 5, 6]);
  });

  it('sends no chunk twice if a slow link has a probe behind each chunk of several windows', () => {
    senderStore.rowBytes = 1_000_000;
    const sequences = transferInOrder(2, 0);
    expect(sequences).to.have.length.above(30);
    expect(sequences).to.deep.equal(sequences.map((_, i) => i + 1));
  });

  it('fails if the receiver responds to probes, but acknowledges no chunk for two minutes', () => {
    sender.start('s0', 'n2');
    while (events.length === 0 && now < 3_600_000) exchangeMessages((message) => message.kind === 'snapshot_rows');
    expect(events).to.deep.equal(['n2 failed']);
    expect(now).to.be.within(120_000, 121_000);
  });

  // A chunk can complete a row that an earlier chunk began, and then adds more than its own size.
  for (const rowCount of [1.2, 1.8])
    it(`waits for pending commits instead of aborting if the disk has spare space for ${rowCount} rows`, () => {
      // With so small a reserve, each chunk gets its own transaction.
      reserveBytes = ROW_BYTES;
      senderStore.rowBytes = LARGE_ROW_BYTES;
      spareBytes = rowCount * LARGE_ROW_BYTES;
      const heldCommits: (() => void)[] = [];
      receiverStore.heldCommits = heldCommits;
      sender.start('s0', 'n2');
      exchangeMessages();
      expect(heldCommits).to.have.length(1);
      expect(receiver.isReceiving('s0')).to.equal(true);
      while (events.length < 2 && now < PAST_TRANSFER_TIMEOUT_MS) {
        for (const complete of heldCommits.splice(0)) complete();
        exchangeMessages();
      }
      expect(events).to.deep.equal(['installed 9 of a leader of term 1', 'n2 has 9']);
      expect(receiver.abortedCount).to.equal(0);
      expect(receiverStore.writtenSpaces, 'one write for each row').to.have.length(ROW_COUNT);
    });

  it('aborts if a chunk does not fit on the disk although no commit is pending', () => {
    spareBytes = ROW_BYTES / 2;
    sender.start('s0', 'n2');
    exchangeMessagesUntilEnd();
    expect(events).to.deep.equal(['n2 failed']);
    expect(receiver.progressOf('s0')).to.include({ problem: 'space' });
    expect(receiverStore.droppedSpaces).to.deep.equal([1]);
  });

  it('continues if a chunk fits on the disk only after the next measurement', () => {
    spareBytes = 0;
    sender.start('s0', 'n2');
    exchangeMessages();
    spareBytes = Number.POSITIVE_INFINITY;
    exchangeMessagesUntilEnd();
    expect(events).to.deep.equal(['installed 9 of a leader of term 1', 'n2 has 9']);
  });

  it('commits its rows early if they fit on the disk only in smaller transactions', () => {
    spareBytes = 1.5 * ROW_BYTES;
    sender.start('s0', 'n2');
    exchangeMessagesUntilEnd();
    expect(events).to.deep.equal(['installed 9 of a leader of term 1', 'n2 has 9']);
  });

  it('keeps the received rows and waits while the replica discards its old state', () => {
    let finishDiscard = () => {};
    tryDiscardState = (onFreed) => {
      if (receiverStore.writtenSpaces.length < 2) return false;
      [finishDiscard, tryDiscardState] = [onFreed, () => false];
      return true;
    };
    sender.start('s0', 'n2');
    exchangeMessagesUntilEnd();
    expect(receiverStore.writtenSpaces).to.have.length(2);
    finishDiscard();
    exchangeMessagesUntilEnd();
    expect(events).to.deep.equal(['installed 9 of a leader of term 1', 'n2 has 9']);
    expect(receiverStore.writtenSpaces, 'one write for each row').to.have.length(ROW_COUNT);
  });

  describe('while checkpoints of 6 MB follow each other without a pause', () => {
    /** Commits a checkpoint for as long as the link needs for twice its rows. */
    function writeCheckpoint(): void {
      const packer = new RowPacker(0);
      for (let key = 0; key < 60; key++) packer.put(Buffer.of(key), senderStore.get());
      const observer = sender.observeCheckpoint('s0');
      observer?.onRows(packer.take());
      checkpointPhase = 'committing';
      exchangeMessages();
      checkpointPhase = 'idle';
      observer?.onFlushed();
      sender.onIterationEnd();
    }

    it('ends by delaying one checkpoint', () => {
      sender.start('s0', 'n2');
      for (let round = 0; round < 5; round++)
        if (sender.isDelayingCheckpoint('s0')) exchangeMessages();
        else writeCheckpoint();
      expect(events).to.deep.equal(['installed 9 of a leader of term 1', 'n2 has 9']);
    });

    it('stops delaying the checkpoint if the receiver is unresponsive', () => {
      sender.start('s0', 'n2');
      writeCheckpoint();
      expect(sender.isDelayingCheckpoint('s0')).to.equal(true);
      exchangeMessages(() => true);
      expect(sender.isDelayingCheckpoint('s0')).to.equal(false);
    });
  });

  it('deletes a partial snapshot once its sender has been silent for 30 s', () => {
    sender.start('s0', 'n2');
    exchangeMessages((message) => message.kind === 'snapshot_rows' && message.sequence > 2);
    now = receiver.expireSilent();
    expect(receiver.isReceiving('s0')).to.equal(true);
    receiver.expireSilent();
    expect(receiver.isReceiving('s0')).to.equal(false);
    expect(receiverStore.droppedSpaces).to.deep.equal([1]);
  });

  it('does not expire a snapshot whose last transaction is being committed', () => {
    receiverStore.heldCommits = [];
    sender.start('s0', 'n2');
    exchangeMessagesUntilEnd();
    now += PAST_TRANSFER_TIMEOUT_MS;
    receiver.expireSilent();
    expect(receiverStore.droppedSpaces).to.deep.equal([]);
  });

  it('declines a rebuild that stays ahead of the log only if the replica has discarded its state', () => {
    for (const group of ['discarded', 'stopped']) sender.start(group, 'n2', true);
    exchangeMessagesUntilEnd();
    expect(['discarded', 'stopped'].filter((group) => receiver.isReceiving(group))).to.deep.equal(['stopped']);
  });

  it('completes even if acknowledgements are reordered', () => {
    sender.start('s0', 'n2');
    for (const message of toReceiver.splice(0)) receiver.onOffer('n1', message as MessageOf<'snapshot_offer'>);
    sender.onAck('n2', toSender.splice(0)[0] as MessageOf<'snapshot_ack'>);
    now += 5;
    sender.onIterationEnd();
    for (const message of toReceiver.splice(0)) receiver.onRows('n1', message as MessageOf<'snapshot_rows'>);
    expect(toSender.length).to.be.above(1);
    toSender.reverse();
    exchangeMessages();
    expect(events.at(-1)).to.equal('n2 has 9');
    expect(events).to.not.include('n2 failed');
  });

  it('starts the transfers that found no free slot as soon as one is free, unless they are no longer needed', () => {
    for (const group of ['s0', 's1', 's2', 'caught up', 'lost', 's3']) sender.start(group, 'n2');
    expect(sender.activeCount).to.equal(2);
    sender.onLeadershipLost('lost');
    exchangeMessages();
    expect(events.filter((event) => event.startsWith('n2')).sort()).to.deep.equal([
      'n2 failed',
      ...Array(4).fill('n2 has 9'),
    ]);
  });

  it('starts a new transfer if a restarted leader reuses the transfer ID in a later term', () => {
    sender.start('s0', 'n2');
    exchangeMessages((message) => message.kind === 'snapshot_rows');
    sender = newSender();
    term = 3;
    sender.start('s0', 'n2');
    exchangeMessages();
    expect(events).to.deep.equal(['installed 9 of a leader of term 3', 'n2 has 9']);
    expect(receiverStore.droppedSpaces).to.deep.equal([1]);
  });

  it("fails if the receiver has lost the transfer's state, and succeeds when restarted", () => {
    sender.start('s0', 'n2');
    let rows = 0;
    exchangeMessages((message) => message.kind === 'snapshot_rows' && ++rows > 2);
    receiver.close();
    now += PAST_PROBE_DELAY_MS;
    sender.onIterationEnd();
    exchangeMessages();
    expect(events).to.deep.equal(['n2 failed']);
    sender.start('s0', 'n2');
    exchangeMessages();
    expect(events.at(-1)).to.equal('n2 has 9');
  });
});
