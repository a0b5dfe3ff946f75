/** Helpers for tests of compacted Raft logs. */
import { encodeConfiguration } from '../../../node/raft/configuration.js';
import { encodeEntryBatch } from '../../../node/raft/entry-batch.js';
import { CONFIGURATION_ENTRY, type Configuration } from '../../../node/raft/types.js';
import { ack, GROUP, newLeader, type RaftHarness } from './raft-harness.js';

export const SINGLE_VOTER: Configuration = { voters: ['n1'], outgoing: [], learners: [] };
export const JOINT_CONFIGURATION: Configuration = {
  voters: ['n1', 'n2', 'n3'],
  outgoing: ['n1', 'n4', 'n5'],
  learners: ['n6'],
};

/** Creates an entry batch with one configuration entry. */
export const configurationBatch = (term: number, first: number, configuration: Configuration) =>
  encodeEntryBatch(GROUP, term, first, 0, [{ kind: CONFIGURATION_ENTRY, payload: encodeConfiguration(configuration) }]);

/**
 * Creates a leader of term 2 that has applied five entries of term 1 and its no-op, and compacted its log up to
 * `index`.
 */
export function compactedLeader(index = 4): RaftHarness {
  const core = newLeader({ logTerms: [1, 1, 1, 1, 1], hardState: { term: 1, vote: '' } });
  core.receive('n2', ack(2, 6)).apply().compact(index);
  core.sent = [];
  return core;
}
