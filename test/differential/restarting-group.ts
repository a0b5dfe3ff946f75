/** A crowded group with a small work budget. A second replica restarts while work is deferred, and must agree. */
import { NEWEST_ENTRY_VERSION } from '../../node/raft/entry-batch.js';
import type { ApplyResult } from '../../node/state-machine/group-machine.js';
import { CrowdedGroup, FIRST_ENTRY } from '../support/services/crowded-group.js';
import { responseOf } from '../support/services/test-replica.js';
import { checkEqual, derivedStateOf } from './checks.js';
import { TestReplica } from './replica.js';

/** More entries than this mean that deferred work never ends. */
const ENTRIES_MAX = 5000;

export class RestartingGroup extends CrowdedGroup {
  readonly workByEntry: number[] = [];
  /** The session and the result or error code of each command that has waited, in order of completion. */
  readonly responses: (readonly [session: number, response: unknown])[] = [];
  readonly #replica: TestReplica;
  #deferringCount = 0;

  /** The second replica restarts after every `restartInterval`th entry that leaves work, beginning with the first. */
  constructor(name: 'c' | 's0', work_rows_max: number, restartInterval = 1) {
    super(name);
    this.machine.work.rows_max = work_rows_max;
    this.#replica = new TestReplica(name, { work_rows_max });
    this.#replica.apply(FIRST_ENTRY, { index: 1, term: 1, time: 0, version: NEWEST_ENTRY_VERSION });
    this.aroundEntry = (apply, entry, position) => {
      const applied = apply();
      checkEqual('a response', applied, this.#replica.apply(entry, position));
      this.#record(applied);
      if (this.machine.deadline() <= position.time && this.#deferringCount++ % restartInterval === 0) {
        this.#replica.checkpoint();
        this.#replica.restart();
      }
      return applied;
    };
  }

  compare(): void {
    checkEqual('the rows', this.machine.fingerprint(), this.#replica.machine.fingerprint());
    checkEqual('derived state', derivedStateOf(this.machine), derivedStateOf(this.#replica.machine));
  }

  #record({ settled }: ApplyResult): void {
    checkEqual('the work of an entry', this.machine.work.spent, this.#replica.machine.work.spent);
    if (this.workByEntry.push(this.machine.work.spent) > ENTRIES_MAX) throw new Error('deferred work does not end');
    for (const { session, outcome } of settled) this.responses.push([session, responseOf(outcome)]);
  }
}
