/**
 * Ends the waits and then the holds that a revocation forbids. From `RULES_V6` on, each claim is examined once, in as
 * many log entries as the work budget requires.
 */
import { list, text, tuple, u53 } from '../../protocol/encoding/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import { PERMISSION_LIST, packPermissions, unpackPermissions } from '../../protocol/schema/services/users.js';
import { addCount } from '../../protocol/util/maps.js';
import {
  type ClaimPosition,
  type ClaimSource,
  FIRST_CLAIM,
  type HoldClaim,
  isForbiddenBy,
  RevocationCheck,
  rejectRevokedWait,
  underRules,
  type WaitClaim,
} from '../engine/claims.js';
import { hasBudget, withinBudget } from '../engine/entry-budget.js';
import type { Lanes } from '../engine/lanes.js';
import { ENTRY_SESSIONS_MAX, type Revocation } from '../engine/log-entries.js';
import type { Effects, Position } from '../engine/service.js';
import type { RowCodec } from '../engine/tables/stored-table.js';
import type { Table } from '../engine/tables/table.js';
import { pairKey } from '../engine/tables/table-keys.js';
import type { Tables } from '../engine/tables/tables.js';
import type { WorkBudget } from '../engine/tables/work-budget.js';
import type { WaitingCommands } from './waiting-commands.js';

/**
 * The next claim of a session. A wait's position is its sequence number. `source` numbers the services that have holds,
 * and is stored, so a new service with holds must follow the existing ones.
 */
interface Cursor {
  readonly source: number;
  readonly position: ClaimPosition;
}

interface UnfinishedRevocation extends Revocation, Cursor {
  /** The number of `sessions` whose claims have all been examined. */
  readonly doneCount: number;
}

type RevocationKey = readonly [logIndex: number, positionInEntry: number];
type RevocationTable = Table<RevocationKey, UnfinishedRevocation>;
/** Examines a session's claims from the revocation's cursor on. Returns the next cursor if any claim remains. */
type ExamineSession = (session: number, revocation: UnfinishedRevocation) => Cursor | undefined;

const FIRST_CURSOR: Cursor = { source: 0, position: FIRST_CLAIM };
const FIELDS = tuple(
  PERMISSION_LIST,
  list(u53, ENTRY_SESSIONS_MAX),
  u53,
  u53,
  tuple(u53, text(LIMITS.name_length_max)),
);
const ROW: RowCodec<RevocationKey, UnfinishedRevocation> = {
  since: 7,
  pack: (row) => [packPermissions(row.rights), row.sessions, row.doneCount, row.source, row.position],
  unpack(packed) {
    const [rights, sessions, doneCount, source, position] = FIELDS.check(packed);
    return { rights: unpackPermissions(rights), sessions, doneCount, source, position };
  },
};

export class Revocations {
  /** Before `RULES_V6`: the last entry that left revoked holds to the leader. Not stored: a new leader checks all. */
  incompleteIndex = 0;
  readonly #ofWaits: RevocationTable;
  readonly #ofHolds: RevocationTable;
  /** Counts the rows of `#ofWaits` that list each session. */
  readonly #suspensionsBySession = new Map<number, number>();
  readonly #holdSources: readonly ClaimSource[];
  readonly #lanes: Lanes;
  readonly #waits: WaitingCommands;
  readonly #work: WorkBudget;

  constructor(tables: Tables, services: readonly ClaimSource[], lanes: Lanes, waits: WaitingCommands) {
    this.#ofWaits = tables.open('revocations.waits', pairKey, ROW);
    this.#ofHolds = tables.open('revocations.holds', pairKey, ROW);
    this.#ofWaits.observe((_, previous, row) => {
      if (previous !== undefined && row !== undefined) return;
      for (const session of (row ?? previous)?.sessions ?? [])
        addCount(this.#suspensionsBySession, session, row === undefined ? -1 : 1);
    });
    this.#holdSources = services.filter(({ holdClaims }) => holdClaims !== undefined);
    this.#lanes = lanes;
    this.#waits = waits;
    this.#work = tables.work;
  }

  get isUnfinished(): boolean {
    return this.#ofWaits.size > 0 || this.#ofHolds.size > 0;
  }

  /** True if the session can have a forbidden wait that has not been rejected yet. */
  isExaminingWaitsOf(session: number): boolean {
    return this.#suspensionsBySession.has(session);
  }

  /** Returns the revocations that would end a waiting command or a hold. */
  findEffective(revocations: readonly Revocation[], rulesVersion: number): Revocation[] {
    const check = new RevocationCheck(revocations, rulesVersion);
    const claims = [...this.#findForbiddenWaits(check), ...this.#findForbiddenHolds(check)];
    if (check.isIncomplete) return [...revocations];
    const affected = new Set(claims.map(({ session }) => session));
    return revocations.filter(({ sessions }) => sessions.some((session) => affected.has(session)));
  }

  endWaits(revocations: readonly Revocation[], at: Position): void {
    if (at.work === undefined) {
      this.#waits.reject(
        this.#findForbiddenWaits(new RevocationCheck(revocations, at.rulesVersion)),
        at,
        rejectRevokedWait,
      );
      return;
    }
    addRows(this.#ofWaits, revocations, at);
    this.#advanceWaits(at);
  }

  /** From `RULES_V6` on, only `advance` ends the holds. */
  endHolds(revocations: readonly Revocation[], at: Position, effects: Effects): void {
    if (at.work !== undefined) {
      addRows(this.#ofHolds, revocations, at);
      return;
    }
    const check = new RevocationCheck(revocations, at.rulesVersion);
    for (const hold of this.#findForbiddenHolds(check)) hold.end(at, effects);
    if (check.isIncomplete) this.incompleteIndex = at.index;
  }

  advance(at: Position, effects: Effects): void {
    this.#advanceWaits(at);
    if (this.#ofWaits.size === 0)
      this.#advanceRows(this.#ofHolds, at, (session, row) => this.#examineHolds(session, row, at, effects));
  }

  #advanceWaits(at: Position): void {
    this.#advanceRows(this.#ofWaits, at, (session, row) => this.#examineWaits(session, row, at));
  }

  #advanceRows(table: RevocationTable, at: Position, examine: ExamineSession): void {
    for (const [key, stored] of withinBudget(at, table.scan())) {
      let row = stored;
      for (let steps = 0; row.doneCount < row.sessions.length && hasBudget(at, steps); steps++) {
        this.#work.spend(1);
        const cursor = examine(row.sessions[row.doneCount] as number, row);
        row = cursor ? { ...row, ...cursor } : { ...row, ...FIRST_CURSOR, doneCount: row.doneCount + 1 };
      }
      if (row.doneCount < row.sessions.length) table.put(key, row);
      else table.delete(key);
    }
  }

  #examineWaits(session: number, revocation: UnfinishedRevocation, at: Position): Cursor | undefined {
    const [firstLane] = revocation.position;
    let steps = 0;
    for (const command of this.#lanes.pendingCommandsOf(session, firstLane)) {
      if (!hasBudget(at, steps++)) return { source: 0, position: [command.lane, ''] };
      const requirements = underRules(this.#waits.requirementsOf(command), at.rulesVersion);
      this.#work.spend(1 + requirements.length);
      const requirement = requirements.findLast((needed) => isForbiddenBy(revocation.rights, needed));
      if (requirement !== undefined) this.#waits.reject([{ ...command, requirement }], at, rejectRevokedWait);
    }
    return undefined;
  }

  #examineHolds(session: number, revocation: UnfinishedRevocation, at: Position, effects: Effects): Cursor | undefined {
    const { sessions, isForbidden } = new RevocationCheck(
      [{ rights: revocation.rights, sessions: [session] }],
      at.rulesVersion,
    );
    // Each hold counts as a row, so the budget ends before a list of this length does.
    const count_max = this.#work.rows_max + 1;
    let steps = 0;
    for (let { source, position: from } = revocation; source < this.#holdSources.length; source++, from = FIRST_CLAIM)
      for (const hold of this.#holdSources[source]?.holdClaims?.(sessions, { from, count_max, isForbidden }) ?? []) {
        if (!hasBudget(at, steps++)) return { source, position: hold.position };
        this.#work.spend(1);
        if (isForbidden(hold)) hold.end(at, effects);
      }
    return undefined;
  }

  #findForbiddenWaits({ sessions, isForbidden, rulesVersion }: RevocationCheck): WaitClaim[] {
    const waits: WaitClaim[] = [];
    for (const session of [...sessions].sort((a, b) => a - b))
      for (const command of this.#lanes.pendingCommandsOf(session)) {
        const claims = underRules(this.#waits.requirementsOf(command), rulesVersion).map((requirement) => ({
          ...command,
          requirement,
        }));
        const forbidden = claims.findLast(isForbidden);
        if (forbidden !== undefined) waits.push(forbidden);
      }
    return waits;
  }

  #findForbiddenHolds(check: RevocationCheck): HoldClaim[] {
    const scan = { from: FIRST_CLAIM, count_max: Number.POSITIVE_INFINITY, isForbidden: check.isForbidden };
    return this.#holdSources.flatMap((source) => check.findForbidden(source.holdClaims?.(check.sessions, scan)));
  }
}

function addRows(table: RevocationTable, revocations: readonly Revocation[], { index }: Position): void {
  for (const [i, revocation] of revocations.entries())
    table.put([index, i], { ...revocation, ...FIRST_CURSOR, doneCount: 0 });
}
