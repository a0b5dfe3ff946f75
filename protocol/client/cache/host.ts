/**
 * A cache as a client of the cluster: the controller, with a connection of its own, so that the end of its session costs no lock. Every node runs one, and so
 * does a program with a near cache. The host uses callbacks only: in a node nothing may depend on when promises run.
 */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { encode } from '../../codec.js';
import type { CloseReason } from '../../connection.js';
import type { Env } from '../../env.js';
import { ConcordError } from '../../errors.js';
import { COORDINATION_GROUP } from '../../groups.js';
import { getOrInsert } from '../../maps.js';
import { CACHE_TTL_MS, type LineState } from '../../services/cache.js';
import { OF_CACHE } from '../../services/sessions.js';
import { shardGroupName, shardGroupNames, shardOf } from '../../shards.js';
import type { Link, News } from '../links/link.js';
import type { Links, Obstacle } from '../links/links.js';
import type { Task } from '../session/call.js';
import { ClusterConnection, type Service } from '../session/connection.js';
import { givenUp } from '../session/ending.js';
import type { Hops } from '../session/hops.js';
import type { Session } from '../session/session.js';
import type { SessionInfo } from '../session/types.js';
import type { Action, ControllerSettings, Give, TakeMode } from './actions.js';
import { Controller } from './controller.js';
import type { Line, LineRecord } from './line.js';
import { TakeWindow } from './take-window.js';
import { Watch } from './watch.js';
import { giveBody, LINE, readGiven, readGrant, recoverBody, saveBody, takeBody, type Wanted } from './wire.js';

/**
 * How long `close` waits for the end of the session, ms. In a program, and where the log takes nothing any more, it waits for the lines to be given back for as
 * long before that.
 */
const CLOSE_MS = 1000;
/** How long it waits for the end of the session where the log takes nothing any more, ms. */
const LAST_WORD_MS = 250;
/** Lines that one command can give back, and the bytes of their keys and values. */
const GIVES_MAX = 1000;
const GIVE_BYTES_MAX = 500_000;
/** A closing cache gives back so many lines, and the next ones once fewer are under way: a line that somebody waits for must not come behind all others. */
const LEAVING = 2000;
/** Greatest size of the other fields of a line. */
const GIVE_BYTES = 64;

/** Hears what becomes of the requests to a cache, and of its lines. */
export interface HostHandlers<R> {
  /** A read was answered, or a write was done. */
  told(request: R, record: LineRecord, state: LineState): void;
  /** The condition of a write does not hold, as `record` shows. */
  refused(request: R, record: LineRecord): void;
  failed(request: R, error: ConcordError): void;
  /** The cache has lost the line of `key`. */
  invalidated(key: string): void;
  /** The cache has a session. */
  opened?(session: number): void;
  /** The session has ended. */
  ended?(): void;
  /** `backup` has to keep a write. */
  record?(key: string, backup: number, record: LineRecord): void;
  /** The shard has this version. */
  flushed?(key: string, version: number): void;
  /** Where it is noted what is asked for a key; undefined where nobody wants to know. */
  hopsFor?(key: string): Hops | undefined;
  /** The owners of these lines are gone, and their rows name this cache as backup. */
  orphans?(group: string, orphans: Wanted['orphans']): void;
}

export interface HostSettings extends ControllerSettings {
  readonly clientId: string;
  readonly cluster: string;
  /** Addresses to begin with. */
  readonly nodes: () => readonly string[];
}

/** Circumstances in which a cache is closed. */
export interface Surroundings {
  /** Other caches still need this one. */
  isNeeded(): boolean;
  /** The log takes nothing any more: nobody else could get the lines. */
  isCutOff(): boolean;
  /** How long to wait while the log takes something, ms. */
  readonly patience_ms: number;
}

/** The cache of a program. */
const PROGRAM: Surroundings = { isNeeded: () => false, isCutOff: () => false, patience_ms: CLOSE_MS };

export class CacheHost<R> implements Service {
  readonly alarms: TimerHeap;
  readonly links: Links;
  readonly controller: Controller<R>;
  readonly #connection: ClusterConnection;
  readonly #nodes: () => readonly string[];
  readonly #handlers: HostHandlers<R>;
  readonly #session: Session;
  /** The cache of a node always has a session, for it is the backup of others. */
  readonly #isNode: boolean;
  readonly #watches = new Map<string, Watch>();
  readonly #takes = new Map<string, TakeWindow>();
  readonly #tick = new CallbackTimer(() => {
    this.do((controller, now_ms) => controller.tick(now_ms));
  });
  #acting = false;
  #started = false;
  /** The cache gives its lines back, and asks for no others. No further session follows. */
  #ending = false;
  /** The session is being ended: no line is sure any more. */
  #leaving = false;
  #closed = false;
  /** Commands that give lines back and are not answered yet. */
  readonly #giving = new Map<Task, { readonly lines: number; readonly bringsValues: boolean }>();

  constructor(settings: HostSettings, env: Env, handlers: HostHandlers<R>) {
    const { clientId, cluster } = settings;
    // `timeout_ms` is for calls of programs, and this cache makes none.
    const session = { clientId, ttl_ms: CACHE_TTL_MS, follow: true, purpose: OF_CACHE };
    this.#connection = new ClusterConnection({ ...session, cluster, nodes: [], timeout_ms: CACHE_TTL_MS }, env);
    this.#connection.watch(this);
    this.alarms = this.#connection.alarms;
    this.links = this.#connection.links;
    this.controller = new Controller(settings);
    this.#nodes = settings.nodes;
    this.#handlers = handlers;
    this.#session = this.#connection.session;
    this.#isNode = settings.owns;
  }

  get session(): SessionInfo {
    return this.#session.info;
  }

  /** The line of `key`, if its value may be told at once. Every hit takes this path. `now_ms`: the present time, if the caller knows it. */
  hit(key: string, now_ms = this.alarms.now()): Line<R> | undefined {
    return this.#session.sure(now_ms) ? this.controller.hit(key, now_ms) : undefined;
  }

  /** A read that was no hit. The answer comes later, never within the call. */
  read(key: string, request: R): void {
    if (this.#refuses(request)) return;
    this.begin();
    this.do((controller, now_ms) => controller.read(key, request, now_ms));
  }

  write(key: string, change: Parameters<Controller<R>['write']>[1], request: R): void {
    if (this.#refuses(request)) return;
    this.begin();
    this.do((controller, now_ms) => controller.write(key, change, request, now_ms));
  }

  /** Runs `what` with the controller, and has the actions done that follow. */
  do<T>(what: (controller: Controller<R>, now_ms: number) => T): T {
    const now_ms = this.alarms.now();
    // After a sleep of the machine, messages are read before any timer rings. The controller has to know first that its session may have ended.
    this.#session.sure(now_ms);
    const result = what(this.controller, now_ms);
    this.#act();
    return result;
  }

  /** Why nobody can be asked for `key` at the moment, or undefined. */
  obstacleTo(key: string): Obstacle | undefined {
    return this.links.obstacleTo(this.links.shards === 0 ? COORDINATION_GROUP : this.#groupOf(key));
  }

  /** The cluster cannot have ended the session. */
  isSure(): boolean {
    return this.#session.sure();
  }

  /** Other caches would have to wait for lines until the session has ended. */
  get isHolding(): boolean {
    return this.controller.held > 0 || this.#giving.size > 0 || this.controller.gives.length > 0;
  }

  /** This process has values that their shards do not have. */
  get isAhead(): boolean {
    const isGiving = [...this.#giving.values()].some(({ bringsValues }) => bringsValues);
    return isGiving || this.controller.gives.some(bringsValue) || this.controller.history.states.M > 0;
  }

  /** No value that was told is in the memory of this process alone. While the cache closes, the backup does not count either. */
  get isSettled(): boolean {
    return this.#ending ? !this.isAhead : this.controller.isBacked;
  }

  /** Returns a function that tells whether all values have arrived that are being given to shards at this moment. */
  givesUnderWay(): () => boolean {
    const gives = [...this.#giving].filter(([, { bringsValues }]) => bringsValues);
    return () => !gives.some(([give]) => this.#giving.has(give));
  }

  /** Has every shard tell which lines to give back, and for which to answer as backup: a backup need not have a line of the shard itself. */
  watchAll(): void {
    for (const group of shardGroupNames(this.links.shards)) this.#watch(group);
  }

  /** Answers as backup of `owner` in one shard: writes down the records of that owner, and then frees its lines. */
  recover(
    group: string,
    owner: number,
    kept: ReadonlyMap<string, LineRecord>,
    written: (key: string, version: number) => void,
    done: () => void,
  ): void {
    const records = [...kept].filter(([key]) => this.#groupOf(key) === group);
    do {
      const some = records.splice(0, fitting(records));
      const isLast = records.length === 0;
      const bodyAt = (now_ms: number) => recoverBody(owner, isLast, some, now_ms);
      this.#writeDown(
        group,
        { operation: LINE.recover, bodyAt, steadfast: true },
        some,
        written,
        isLast ? done : () => {},
      );
    } while (records.length > 0);
  }

  /** Writes down the records that it has as backup of `owner`, whose lines stay as they are. Each shard gets one command after the other. */
  save(
    owner: number,
    kept: ReadonlyMap<string, LineRecord>,
    written: (key: string, version: number) => void,
    done: () => void,
  ): void {
    const groups = new Map<string, [key: string, record: LineRecord][]>();
    for (const [key, record] of kept) getOrInsert(groups, this.#groupOf(key), () => []).push([key, record]);
    const next = (group: string, records: [key: string, record: LineRecord][]) => {
      const some = records.splice(0, fitting(records));
      if (some.length === 0) {
        groups.delete(group);
        if (groups.size === 0) done();
        return;
      }
      const bodyAt = (now_ms: number) => saveBody(owner, some, now_ms);
      // The command is refused while a member is of the release before.
      const ended = (executed: boolean) => next(group, executed ? records : []);
      this.#writeDown(group, { operation: LINE.save, bodyAt }, some, written, ended);
    };
    for (const [group, records] of [...groups]) {
      next(group, records);
      // A leader that was handing over to the lost node takes commands again, and tells nobody.
      this.#connection.lane(group).hurry();
    }
  }

  #writeDown(
    group: string,
    what: Pick<Task, 'operation' | 'steadfast'> & { readonly bodyAt: (now_ms: number) => Buffer },
    records: readonly (readonly [key: string, record: LineRecord])[],
    written: (key: string, version: number) => void,
    ended: (executed: boolean) => void,
  ): void {
    const take = () => {
      for (const [key, { version }] of records) written(key, version);
    };
    const [name = ''] = records[0] ?? [];
    const task: Task = { ...what, body: what.bodyAt(this.alarms.now()), name, fence: '', take };
    this.#connection.lane(group).submitOwn(task, Number.POSITIVE_INFINITY, ended);
  }

  /** Ends a session that a former process of the same name has left. */
  closeSession(session: number, timeout_ms: number, done: () => void): void {
    this.#connection.closeSession(session, timeout_ms, done);
  }

  /** Runs a command of `c` in this session, for the node. `done` gets the result, or undefined when the command was not done or nobody knows. */
  order(operation: number, body: Buffer, done: (value: unknown) => void): void {
    this.#submit(COORDINATION_GROUP, { operation, body, steadfast: true }, done);
  }

  /** Sends `line.reclaim` to a shard. `done` gets the number of lines, which is 0 if the command failed. */
  reclaim(group: string, session: number, asBackup: boolean, done: (lines: number) => void): void {
    this.#submit(group, { operation: LINE.reclaim, body: encode([session, asBackup]) }, (lines) =>
      done(Number(lines ?? 0)),
    );
  }

  /** Runs a command with no timeout. `done` receives its result, or undefined if it failed. */
  #submit(
    group: string,
    command: Pick<Task, 'operation' | 'body' | 'steadfast'>,
    done: (value: unknown) => void,
  ): void {
    let result: unknown;
    const take = ({ value }: { value: unknown }) => {
      result = value;
    };
    const task: Task = { ...command, name: '', fence: '', take };
    this.#connection.lane(group).submitOwn(task, Number.POSITIVE_INFINITY, () => done(result));
  }

  /** Gives all lines back, ends the session, and closes the connections. If nobody waits for the session of a node, it is left to expire. */
  close(done: () => void, surroundings: Surroundings = PROGRAM): void {
    const { isNeeded, isCutOff, patience_ms } = surroundings;
    this.#ending = true;
    const began_ms = this.alarms.now();
    const wait = new CallbackTimer(() => {
      let leaving = 0;
      for (const { lines } of this.#giving.values()) leaving += lines;
      if (leaving < LEAVING) this.do((controller, now_ms) => controller.evictAll(now_ms, LEAVING));
      const isVain = isCutOff();
      const isWaiting = isNeeded() || this.isAhead || (this.isHolding && !isVain);
      const most_ms = isVain ? CLOSE_MS : patience_ms;
      if (isWaiting && this.alarms.now() < began_ms + most_ms) this.alarms.set(wait, 5);
      else this.#end(done, isVain);
    });
    if (this.#started && !this.#closed) wait.fire();
    else this.#end(done, true);
  }

  /** Closes the connections at once, and tells nobody. */
  halt(): void {
    this.#closed = true;
    this.#connection.questions.stop();
  }

  // ---- the session

  needsSession(): boolean {
    return !this.#ending && !this.#closed && (this.#isNode || this.controller.isWanted);
  }

  sessionOpened(session: number): void {
    for (const watch of this.#watches.values()) watch.begin(session);
    this.#handlers.opened?.(session);
  }

  sessionRefused(error: ConcordError): void {
    for (const request of this.controller.abandon()) this.#handlers.failed(request, error);
  }

  sessionInDanger(): void {
    this.controller.unsure();
  }

  sessionRenewed(): void {
    if (this.#leaving) return;
    this.do((controller, now_ms) => controller.sure(now_ms));
  }

  sessionLost(): void {
    for (const watch of this.#watches.values()) watch.stop();
    this.#dropTakes();
    this.do((controller, now_ms) => controller.ended(now_ms));
    this.#handlers.ended?.();
  }

  // ---- the links

  linkDown(link: Link, _wasUp: boolean, reason: CloseReason): void {
    for (const watch of this.#watches.values()) watch.lost(link);
    // The user or the secret was removed, so no recall can arrive, and the lease would allow hits for 2 s more.
    if (!this.#isNode && reason.error?.code === 'LOGIN_FAILED')
      this.do((controller, now_ms) => controller.evictAll(now_ms));
  }

  linkNews(_link: Link, news: News): void {
    if (news.kind === 'recalls') {
      if (news.session === this.#session.info.id) this.#wanted(news.group, news);
    } else if (news.kind === 'leaders') this.#act();
  }

  linksChanged(): void {
    for (const watch of this.#watches.values()) watch.look();
  }

  leaderChanged(group: string): void {
    this.#watches.get(group)?.look();
  }

  // ---- what the controller wants done

  /** Connects, and opens a session unless there is one. */
  begin(): void {
    if (this.#ending || this.#closed) return;
    if (!this.#started) {
      this.#started = true;
      this.links.start(this.#nodes());
    }
    this.#session.ensure();
  }

  /** Does the actions at the end of the turn, so that each shard gets all of them in one command. */
  #act(): void {
    if (this.#acting || this.#closed) return;
    this.#acting = true;
    this.alarms.defer(() => {
      this.#acting = false;
      if (!this.#closed) this.#actNow();
    });
  }

  #actNow(): void {
    // Before a node has told how many shards there are, nobody knows whom to ask.
    if (this.links.shards === 0) return;
    const gives = new Map<string, Give[]>();
    for (const action of this.controller.take()) {
      if (action.do === 'give') getOrInsert(gives, this.#groupOf(action.key), () => []).push(action);
      else if (action.do === 'take') {
        const group = this.#groupOf(action.key);
        // Keep the order of the controller: a line is given back before it is asked for again.
        this.#give(group, gives);
        this.#take(group, action.key, action.mode, action.backup);
      } else this.#tell(action);
    }
    for (const group of [...gives.keys()]) this.#give(group, gives);
    const due_ms = this.controller.deadline();
    if (due_ms === Number.POSITIVE_INFINITY) this.alarms.clear(this.#tick);
    else this.alarms.set(this.#tick, due_ms - this.alarms.now());
  }

  #tell(action: Exclude<Action<R>, { do: 'take' | 'give' }>): void {
    switch (action.do) {
      case 'tell':
        this.#handlers.told(action.request, action.record, action.state);
        return;
      case 'refuse':
        this.#handlers.refused(action.request, action.record);
        return;
      case 'drop':
        this.#handlers.failed(action.request, lostSession(action.definite));
        return;
      case 'invalidated':
        this.#handlers.invalidated(action.key);
        return;
      case 'record':
        this.#handlers.record?.(action.key, action.backup, action.record);
        return;
      default:
        action satisfies never;
    }
  }

  #take(group: string, key: string, mode: TakeMode, backup: number): void {
    this.#watch(group);
    const takes = this.#takes.get(group) ?? new TakeWindow(this.alarms);
    this.#takes.set(group, takes);
    takes.add(() => this.#sendTake(takes, group, key, mode, backup));
  }

  /** A take that is sent in a later session would get a line that the controller no longer expects. */
  #dropTakes(): void {
    for (const takes of this.#takes.values()) takes.stop();
    this.#takes.clear();
  }

  #sendTake(takes: TakeWindow, group: string, key: string, mode: TakeMode, backup: number): void {
    const task: Task = {
      operation: LINE.take,
      name: key,
      body: takeBody(mode, backup),
      fence: '',
      hops: this.#handlers.hopsFor?.(key),
      take: ({ value }) => {
        const grant = readGrant(value);
        this.do((controller, now_ms) => controller.granted(key, grant, now_ms));
      },
    };
    this.#connection.lane(group).submitOwn(task, Number.POSITIVE_INFINITY, (_, error) => {
      // After the end of the session nothing is left to do.
      if (error?.code === 'SESSION_EXPIRED' || error?.code === 'CLOSED') {
        takes.forget();
        return;
      }
      takes.answered(error?.code === 'WAIT_LIMIT');
      if (error === undefined) return;
      // Only this attempt has failed. The requests have deadlines of their own.
      if (error.code === 'DEADLINE' || error.code === 'WAIT_LIMIT')
        this.do((controller, now_ms) => controller.unanswered(key, now_ms));
      else for (const request of this.controller.refused(key)) this.#handlers.failed(request, error);
    });
  }

  #give(group: string, all: Map<string, Give[]>): void {
    const gives = all.get(group) ?? [];
    all.delete(group);
    while (gives.length > 0) {
      const count = fitting(gives.map(({ key, record }) => [key, record]));
      this.#send(group, gives.splice(0, count));
    }
  }

  /** Where it is noted what is asked for the first of these keys that somebody traces: a write without a backup is answered once the row has it. */
  #hopsFor(gives: readonly Give[]): Hops | undefined {
    for (const { key } of gives) {
      const hops = this.#handlers.hopsFor?.(key);
      if (hops !== undefined) return hops;
    }
    return undefined;
  }

  #send(group: string, gives: readonly Give[]): void {
    const task: Task = {
      operation: LINE.give,
      name: gives[0]?.key ?? '',
      hops: this.#hopsFor(gives),
      body: giveBody(gives, this.alarms.now()),
      // A retry with the original remaining time would extend the key's life by the time that the command has waited.
      bodyAt: gives.some(bringsExpiry) ? (now_ms) => giveBody(gives, now_ms) : undefined,
      fence: '',
      steadfast: true,
      take: ({ value }) => this.#given(gives, readGiven(value)),
    };
    this.#giving.set(task, { lines: gives.length, bringsValues: gives.some(bringsValue) });
    this.#connection.lane(group).submitOwn(task, Number.POSITIVE_INFINITY, () => this.#giving.delete(task));
  }

  #given(gives: readonly Give[], done: readonly boolean[]): void {
    this.do((controller, now_ms) => {
      for (const [i, { key, grant, keep, backup, record }] of gives.entries()) {
        if (record === null || !done[i]) continue;
        if (keep === 'E') controller.flushed(key, grant, record.version, backup, now_ms);
        this.#handlers.flushed?.(key, record.version);
      }
    });
  }

  #wanted(group: string, { recalls, orphans }: Wanted): void {
    if (orphans.length > 0) this.#handlers.orphans?.(group, orphans);
    this.do((controller, now_ms) => {
      for (const [key, grant, to] of recalls) controller.recalled(key, grant, to === 0 ? 'I' : 'S', now_ms);
    });
  }

  #groupOf(key: string): string {
    return shardGroupName(shardOf(key, this.links.shards));
  }

  /** Has the shard tell which lines others wait for. */
  #watch(group: string): void {
    if (this.#watches.has(group)) return;
    const watch = new Watch(group, this.#connection.questions, (wanted) => this.#wanted(group, wanted));
    this.#watches.set(group, watch);
    if (this.#session.isOpen) watch.begin(this.#session.info.id);
  }

  #refuses(request: R): boolean {
    if (!this.#ending) return false;
    const error = new ConcordError('CLOSED', 'the cache is closing', { definite: true });
    this.alarms.defer(() => this.#handlers.failed(request, error));
    return true;
  }

  /** `isVain`: the log takes nothing any more, so most likely the session cannot be ended. */
  #end(done: () => void, isVain: boolean): void {
    if (this.#closed) {
      done();
      return;
    }
    const finish = () => {
      this.#session.stop();
      this.#dropTakes();
      this.#connection.abandon('the cache was closed');
      // Some requests have their answers, and only wait for the end of the turn.
      for (const action of this.controller.take()) if (action.do !== 'take' && action.do !== 'give') this.#tell(action);
      for (const request of this.controller.abandon()) this.#handlers.failed(request, givenUp('CLOSED', true));
      this.halt();
      done();
    };
    const isLeft = this.#isNode && !this.isHolding && !this.controller.isAsking;
    if (isLeft || !this.#session.isOpen || this.links.leader(COORDINATION_GROUP) === undefined) {
      finish();
      return;
    }
    this.#leaving = true;
    this.controller.unsure();
    this.closeSession(this.#session.info.id, isVain ? LAST_WORD_MS : CLOSE_MS, finish);
  }
}

function bringsValue({ record }: Give): boolean {
  return record !== null;
}

function bringsExpiry({ record }: Give): boolean {
  return record !== null && record.until_ms !== Number.POSITIVE_INFINITY;
}

/** How many of the first lines fit into one command: at least one. */
function fitting(lines: readonly (readonly [key: string, record: LineRecord | null])[]): number {
  let bytes = 0;
  const end = lines.findIndex(([key, record], i) => {
    bytes += GIVE_BYTES + Buffer.byteLength(key) + (record?.value?.length ?? 0);
    return i > 0 && (i === GIVES_MAX || bytes > GIVE_BYTES_MAX);
  });
  return end < 0 ? lines.length : end;
}

function lostSession(definite: boolean): ConcordError {
  const message = 'the session of the cache expired';
  return definite
    ? new ConcordError('RETRY', `${message} before the request ran`)
    : new ConcordError('TIMEOUT', `${message}; the write may have taken effect`);
}
