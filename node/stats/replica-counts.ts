/** A replica's counters and histograms, which are read when metrics are requested. */
import { DurationHistogram, Histogram } from '../../protocol/util/histogram.js';
import type { ElectionCounts } from './election-counts.js';
import type { RequestCounts } from './request-counts.js';

export class ReplicaCounts {
  /** Command counts, shared by all Raft groups of the node. */
  readonly commands: RequestCounts;
  readonly elections: ElectionCounts;
  readonly commandLatency = new DurationHistogram();
  readonly readLatency = new DurationHistogram();
  readonly entriesPerProposal = new Histogram();
  proposedBytes = 0;
  rejectedProposals = 0;
  /** Commands rejected for their fencing tokens, including commands that had waited. Counted on the leader. */
  fenceRejections = 0;
  appliedEntries = 0;

  constructor(commands: RequestCounts, elections: ElectionCounts) {
    this.commands = commands;
    this.elections = elections;
  }
}
