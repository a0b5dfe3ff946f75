/**
 * Keeps the service tests on the newest rules. A state machine starts with the oldest rules, so a fixture that omits
 * the entry version or the timestamp entry would silently test an earlier release.
 */
import { NEWEST_ENTRY_VERSION } from '../../../node/raft/entry-batch.js';
import { GroupMachine } from '../../../node/state-machine/group-machine.js';

const NAMES_OLDER_RULES = /\brules \d+\b|\bRULES_V\d+\b|\b0\.\d+\.0\b/;

/**
 * Makes every state machine throw if it applies an entry under older rules, unless `title` names a rules version or a
 * release. Returns the function that ends the check.
 */
export function requireNewestRules(title: string): () => void {
  if (NAMES_OLDER_RULES.test(title)) return () => {};
  const { prototype } = GroupMachine;
  const { applyEntry } = prototype;
  prototype.applyEntry = function (entry, position) {
    const applied = applyEntry.call(this, entry, position);
    if (this.rules.version < NEWEST_ENTRY_VERSION) throw olderRulesError(`rules ${this.rules.version}`);
    if (applied.outcome !== undefined && !this.timeline.hasTimestamp)
      throw olderRulesError('the rules of release 0.1.0, because its log has no timestamp entry');
    return applied;
  };
  return () => {
    prototype.applyEntry = applyEntry;
  };
}

function olderRulesError(rules: string): Error {
  return new Error(
    `a state machine ran under ${rules}: use TestReplica or startMachine() with NEWEST_ENTRY_VERSION, ` +
      'or name the older rules in the title of the test, as in "under rules 9" or "in release 0.9.0"',
  );
}
