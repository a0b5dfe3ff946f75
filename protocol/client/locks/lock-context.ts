/** An owner of locks: its requests, what it holds, and what follows from news about that. */

import { ConcordError } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import type { ArgumentOf } from '../../operations.js';
import type { LockMode } from '../../services/locks.js';
import { LOCK_MODES, lockModeName } from '../../services/locks.js';
import { invalid, nameOf, optionsOf, shown, spanOf, waitOf } from '../session/arguments.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import type { Claims } from './claims.js';
import { WAIT_MS } from './defaults.js';
import { Handle, type HandleOwner, type Hold } from './lock.js';
import { LOCK_OPTIONS } from './options.js';
import type { AcquireOptions, Lock, LockContext } from './types.js';

/** Longest time that messages can carry, ms. */
const SPAN_MS_MAX = 2 ** 32 - 1;

/** Requests that one owner may have under way. */
const REQUESTS_MAX = LIMITS.window_max;

/** A lock as the cluster grants it. */
interface HeldRow {
  readonly name: string;
  readonly mode: LockMode;
  readonly token: number;
}

/** An owner. */
export class Context implements LockContext, HandleOwner {
  readonly owner: number;
  readonly #claims: Claims;
  /** Owners that hold or ask for something, by number: news may concern them. */
  readonly #concerned: Map<number, Context>;
  readonly #holds = new Map<string, Hold>();
  readonly #handles = new Set<Handle>();
  /** How many requests are under way. */
  #underWay = 0;
  /** By lock, the token of a hold that ended while requests were under way. News of the end of a grant may come before the grant itself. */
  #burnt: Map<string, number> | undefined;
  /** The age of this owner, as the last DEADLOCK told it; 0 for none. It is forgotten when a lock was acquired since and all are released. */
  #birth = 0;
  /** Nothing has been acquired since a DEADLOCK. */
  #retrying = false;

  constructor(owner: number, claims: Claims, concerned: Map<number, Context>) {
    this.owner = owner;
    this.#claims = claims;
    this.#concerned = concerned;
  }

  get held(): readonly Lock[] {
    this.look();
    return [...this.#handles];
  }

  async acquire(
    locks: string | readonly (string | readonly [string, LockMode])[],
    given?: AcquireOptions,
  ): Promise<Lock[]> {
    const options = optionsOf(LOCK_OPTIONS.acquire.check(given));
    const asked = askedOf(locks, options.mode ?? 'x');
    const wait_ms = waitOf(options.wait_ms, WAIT_MS);
    const hold_ms = spanOf('hold_ms', options.hold_ms, SPAN_MS_MAX);
    const delay_ms = spanOf('delay_ms', options.delay_ms, SPAN_MS_MAX);
    const note = options.note ?? '';
    const argument = (): ArgumentOf<'lock.acquire'> => {
      return [this.owner, asked, wait_ms, hold_ms, delay_ms, this.#birth, note];
    };
    const handles = await this.#request(() =>
      this.#claims.grant('lock.acquire', argument(), options, wait_ms, {
        take: (receipt) => this.#granted(rowsOf(receipt)),
        giveBack: (receipt) => {
          for (const row of rowsOf(receipt)) this.#return(row);
        },
      }),
    );
    this.#retrying = false;
    return handles;
  }

  release(handle: Handle, options: CallOptions | undefined): Promise<void> {
    return this.#claims.release(handle, 'lock.release', [this.owner, handle.name, 0, 1], options);
  }

  async convert(handle: Handle, mode: LockMode, options: CallOptions & { readonly wait_ms?: number }): Promise<void> {
    handle.life.need();
    const { hold } = handle;
    const before = hold.mode;
    const wait_ms = waitOf(options.wait_ms, WAIT_MS);
    const argument = (): ArgumentOf<'lock.convert'> => {
      return [this.owner, hold.name, modeNumber(mode), wait_ms, this.#birth];
    };
    const take = (receipt: CallResponse) => learn(hold, rowOf(receipt.value));
    try {
      if (LOCK_MODES[mode] <= LOCK_MODES[hold.mode]) {
        // From here on the cluster may let others in, whether an answer comes or not.
        hold.mode = mode;
        await this.#request(() => this.#claims.steadfast('lock.convert', argument(), options, take));
      } else {
        const giveBack = (receipt: CallResponse) => this.#weaken(hold, rowOf(receipt.value));
        await this.#request(() => this.#claims.grant('lock.convert', argument(), options, wait_ms, { take, giveBack }));
      }
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'NOT_HOLDER') {
        // The cluster has refused: the mode is as before.
        if (error instanceof ConcordError && error.definite && hold.mode === mode) hold.mode = before;
        throw error;
      }
      this.#claims.lose([...hold.handles], 'convert() found that the cluster no longer lists this owner as a holder');
    }
    handle.life.need();
  }

  look(): void {
    this.#claims.look();
  }

  keep(handle: Handle): void {
    const known = this.#holds.get(handle.name);
    if (known === undefined) this.#holds.set(handle.name, handle.hold);
    else handle.hold = known;
    handle.hold.handles.push(handle);
    this.#handles.add(handle);
    this.#claims.add(handle);
    this.#concerned.set(this.owner, this);
  }

  forget(handle: Handle): void {
    this.#handles.delete(handle);
    const { hold } = handle;
    const at = hold.handles.indexOf(handle);
    if (at >= 0) hold.handles.splice(at, 1);
    if (hold.handles.length === 0 && this.#holds.get(hold.name) === hold) this.#holds.delete(hold.name);
    this.#rest();
  }

  giveBack(handle: Handle): void {
    this.#claims.send('lock.release', [this.owner, handle.name, 0, 1]);
  }

  /** The cluster has ended the hold with this token. */
  ended(name: string, token: number, why: string): void {
    if (this.#underWay > 0) {
      this.#burnt ??= new Map();
      this.#burnt.set(name, Math.max(token, this.#burnt.get(name) ?? 0));
    }
    const hold = this.#holds.get(name);
    if (hold === undefined) return;
    // A later grant has a greater token and goes on. A conversion gives all handles of a hold the greater token.
    const gone = hold.handles.filter((handle) => token >= hold.token || token >= handle.granted);
    const shared = hold.mode !== 'x';
    this.#claims.lose(gone, why);
    // All sharers have the same token. Some of these handles may be of a later grant, which would never be released.
    if (shared) for (const _ of gone) this.#disown(name, token);
  }

  /** Counts a request while `run` is under way. */
  async #request<T>(run: () => Promise<T>): Promise<T> {
    if (this.#underWay >= REQUESTS_MAX)
      throw new ConcordError(
        'OVERLOADED',
        `lock owner ${this.owner} has reached its limit of ${REQUESTS_MAX} requests in flight`,
      );
    this.#underWay++;
    this.#concerned.set(this.owner, this);
    try {
      return await run();
    } catch (error) {
      if (error instanceof ConcordError && error.code === 'DEADLOCK') this.#beaten(error.details['birth']);
      throw error;
    } finally {
      this.#underWay--;
      if (this.#underWay === 0) this.#burnt = undefined;
      this.#rest();
    }
  }

  /** A DEADLOCK has told the age of this owner. */
  #beaten(birth: unknown): void {
    if (typeof birth !== 'number') return;
    this.#birth = birth;
    this.#retrying = true;
  }

  #granted(rows: readonly HeldRow[]): Lock[] {
    const gone = rows.filter(({ name, token }) => token <= (this.#burnt?.get(name) ?? 0));
    if (gone.length === 0) return rows.map((row) => this.#add(row));
    for (const row of rows) {
      if (gone.includes(row)) this.#disown(row.name, row.token);
      else this.#return(row);
    }
    throw new ConcordError(
      'LOCK_LOST',
      `lock ${gone[0]?.name} was granted, but expired or was revoked before the response arrived`,
    );
  }

  #add(row: HeldRow): Lock {
    let hold = this.#holds.get(row.name);
    if (hold !== undefined && row.token > hold.token && LOCK_MODES[row.mode] <= LOCK_MODES[hold.mode]) {
      // The greater token does not come from a conversion. So the earlier hold has ended, and news of that is on its way.
      this.#claims.lose(
        [...hold.handles],
        'it expired or was revoked; its owner has since acquired it again, with a new fencing token',
      );
      hold = undefined;
    }
    if (hold === undefined) hold = { name: row.name, mode: row.mode, token: row.token, handles: [] };
    else learn(hold, row);
    const handle = new Handle(hold, this);
    this.keep(handle);
    return handle;
  }

  /** Releases one grant with this token, which may have ended already: all sharers have the same token. A later grant with a greater token stays. */
  #disown(name: string, token: number): void {
    this.#claims.send('lock.release', [this.owner, name, token, 1]);
  }

  /** Gives back a grant that nobody waits for. */
  #return(row: HeldRow): void {
    this.#claims.send('lock.release', [this.owner, row.name, 0, 1]);
    const hold = this.#holds.get(row.name);
    if (hold !== undefined) this.#weaken(hold, row);
  }

  /**
   * A hold got a stronger mode for a caller that has given up. It gets its former mode back, unless other requests of this owner are under way: one of
   * them may rely on the stronger mode.
   */
  #weaken(hold: Hold, { mode, token }: HeldRow): void {
    if (this.#holds.get(hold.name) !== hold || LOCK_MODES[mode] <= LOCK_MODES[hold.mode]) return;
    const row = { name: hold.name, mode: this.#underWay === 0 ? hold.mode : mode, token };
    learn(hold, row);
    if (row.mode === mode) return;
    const argument: ArgumentOf<'lock.convert'> = [this.owner, hold.name, modeNumber(row.mode), 0, 0];
    this.#claims.send('lock.convert', argument, (receipt) => learn(hold, rowOf(receipt.value)));
  }

  #rest(): void {
    if (this.#underWay > 0 || this.#handles.size > 0) return;
    this.#concerned.delete(this.owner);
    if (!this.#retrying) this.#birth = 0;
  }
}

function learn(hold: Hold, { mode, token }: HeldRow): void {
  // Answers may arrive in another order, but tokens only rise.
  if (token < hold.token) return;
  hold.mode = mode;
  hold.token = token;
}

/** @throws ConcordError INVALID */
function askedOf(
  locks: string | readonly (string | readonly [string, LockMode])[],
  mode: LockMode,
): [string, number][] {
  const list = Array.isArray(locks) ? (locks as readonly (string | readonly [string, LockMode])[]) : [locks as string];
  return list.map((one) => {
    const [name, own] = Array.isArray(one) ? (one as [string, LockMode]) : [one as string, mode];
    return [nameOf('the lock name', name), modeNumber(own)];
  });
}

/** @throws ConcordError INVALID */
function modeNumber(mode: LockMode): number {
  if (typeof mode === 'string' && Object.hasOwn(LOCK_MODES, mode)) return LOCK_MODES[mode];
  return invalid(`the lock mode must be "s" (shared), "u" (update) or "x" (exclusive), got ${shown(mode)}`);
}

/** @throws ConcordError INTERNAL */
function rowsOf({ value }: CallResponse): HeldRow[] {
  return (Array.isArray(value) ? value : [value]).map(rowOf);
}

/** @throws ConcordError INTERNAL */
function rowOf(value: unknown): HeldRow {
  const [name, number, token] = Array.isArray(value) ? (value as unknown[]) : [];
  const mode = lockModeName(number);
  if (typeof name === 'string' && mode !== undefined && typeof token === 'number') return { name, mode, token };
  throw new ConcordError('INTERNAL', 'the cluster sent a malformed response to a lock request');
}
