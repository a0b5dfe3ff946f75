/**
 * Caches around one shard, played from a seed: what is sent arrives late and out of order, caches stand still, lose their sessions and die. Whoever
 * reads or writes is held against one register for each key.
 */
import { expect } from 'chai';
import { type BackupRecord, BackupRecords } from '../../node/cache/backups.js';
import type { CacheAction, ControllerSettings } from '../../protocol/client/cache/actions.js';
import { CacheController } from '../../protocol/client/cache/controller.js';
import type { CacheWrite, LineRecord } from '../../protocol/client/cache/line.js';
import { seededRandom } from '../simulation/time.js';
import { Directory, type Told } from './line-directory.js';

/** A read or a write under way. */
interface Request {
  readonly key: string;
  /** null: it reads. */
  readonly change: CacheWrite | null;
  /** The newest version that anybody had been told of when it began. */
  readonly floor: number;
}

type Command = Extract<CacheAction<Request>, { kind: 'take' | 'give' }>;

/** A process with a cache. */
class Player {
  readonly id: string;
  readonly rate: number;
  controller: CacheController<Request>;
  session: number;
  sure = true;
  /** Nothing comes or goes for a while. */
  cutOff = false;
  /** Commands on their way, in order, with when they were sent by its clock. */
  up: { readonly command: Command; readonly left_ms: number }[] = [];
  down: Told[] = [];
  waiting = new Set<Request>();
  backups = new BackupRecords(1 << 20);

  constructor(id: string, rate: number, controller: CacheController<Request>, session: number) {
    this.id = id;
    this.rate = rate;
    this.controller = controller;
    this.session = session;
  }
}

export interface CacheWorldOptions {
  readonly caches: number;
  readonly keys: number;
  /** Caches that die or lose their sessions. */
  readonly failures: boolean;
  /** Writes are acknowledged by the memory of another cache. One failure at a time is survived: the next waits until all is well. */
  readonly backups?: boolean;
  /** Further caches get values and no copies. */
  readonly sharers_max?: number;
  readonly settings?: Partial<ControllerSettings>;
}

/** On its way to a backup, or back: the version is kept. */
type Copy = { readonly owner: number; readonly backup: number; readonly key: string } & (
  | { readonly record: BackupRecord }
  | { readonly kept: number }
);

export class CacheWorld {
  readonly directory: Directory;
  readonly players: Player[] = [];
  /** What happened, for whoever looks for the reason of a failure. */
  readonly trace: string[] = [];
  told = 0;
  now_ms = 0;
  readonly #options: CacheWorldOptions;
  readonly #random: () => number;
  readonly #keys: string[];
  /** Sessions that have ended, and of which the shard does not know yet. */
  readonly #over = new Set<number>();
  /** By key: the newest version that anybody was told, and the value of each version that was. */
  readonly #floor = new Map<string, number>();
  readonly #values = new Map<string, string>();
  /** In no order at all. */
  readonly #copies: Copy[] = [];
  /** Nobody counts on what is gone. */
  #isWell = true;
  failures = 0;
  #sessions = 0;
  #writes = 0;

  constructor(seed: number, options: CacheWorldOptions) {
    const random = seededRandom(seed);
    this.#random = () => random.uint32() / 2 ** 32;
    this.#options = options;
    this.#keys = Array.from({ length: options.keys }, (_, i) => `k${i}`);
    this.directory = new Directory((session, what) => {
      this.players.find((player) => player.session === session)?.down.push(what);
    }, options.sharers_max);
    for (let i = 0; i < options.caches; i++) {
      const rate = 0.975 + 0.05 * this.#random();
      this.players.push(new Player(`n${i + 1}`, rate, this.#controller(), ++this.#sessions));
    }
    for (const player of this.players) player.controller.onLeaseValid(0);
  }

  /** Lets so many things happen, then heals everything and waits until all requests have ended. */
  play(steps: number): void {
    for (let i = 0; i < steps; i++) this.#step();
    this.rest();
  }

  /** Nothing else is begun, and nothing fails any more: every request has to end. Then all lines come back. */
  rest(): void {
    for (const player of this.players) if (!player.sure) this.#renew(player);
    this.#settle();
    for (const { id, waiting } of this.players)
      expect([...waiting], `requests that never complete on ${id}`).to.deep.equal([]);
    for (const key of this.#keys) {
      const { version } = this.directory.row(key);
      expect(version, `version of ${key} stored on the shard`).to.be.at.least(this.#floor.get(key) ?? 0);
    }
    for (const player of this.players) this.#act(player, () => player.controller.evictAll(this.#clock(player)));
    this.#settle();
    for (const { id, controller } of this.players)
      expect([controller.heldCount, controller.bytes], `cache lines and bytes still held by ${id}`).to.deep.equal([
        0, 0,
      ]);
    for (const key of this.#keys)
      expect([...this.directory.row(key).holders.keys()], `holders of ${key}`).to.deep.equal([]);
  }

  #settle(): void {
    for (let i = 0; i < 20_000; i++) {
      this.now_ms += 5;
      this.directory.now_ms = this.now_ms;
      for (const player of this.players) this.#tick(player);
      if (this.#options.backups) this.#back();
      const player = this.#any(this.players.filter(({ up, down }) => up.length + down.length > 0));
      if (player !== undefined) this.#travel(player);
      else if (this.#over.size > 0) this.#sweep();
      else if (
        this.directory.orphans().length === 0 &&
        this.players.every(({ waiting, controller }) => waiting.size === 0 && controller.history.linesByState.M === 0)
      )
        break;
    }
  }

  read(player: Player, key: string): void {
    const request = this.#begin(player, key, null);
    const line = player.controller.tryHit(key, this.#clock(player));
    if (line !== undefined) this.#answered(player, request, line.safe);
    else player.controller.read(key, request, this.#clock(player));
    this.#collect(player);
  }

  write(player: Player, key: string, change: Partial<CacheWrite> = {}): void {
    const whole = { value: Buffer.from(`w${++this.#writes}`), expire_ms: 0, condition: null, ...change };
    const request = this.#begin(player, key, whole);
    player.controller.write(key, whole, request, this.#clock(player));
    this.#collect(player);
  }

  #step(): void {
    const player = this.#any(this.players) as Player;
    const key = this.#any(this.#keys) as string;
    const dice = this.#random();
    this.now_ms += this.#random() < 0.02 ? 200 : this.#random();
    this.directory.now_ms = this.now_ms;
    if (dice < 0.12) this.read(player, key);
    else if (dice < 0.2) this.write(player, key, this.#anyChange(key));
    else if (dice < 0.21) this.#act(player, () => player.controller.evict(key, this.#clock(player)));
    else if (dice < 0.215) this.#order(player, key);
    else if (dice < 0.23) this.#foretell(player);
    else if (dice < 0.25) this.#tick(player);
    else if (dice < 0.26 && this.#mayFail()) this.#fail(player);
    else if (dice < 0.28 && this.#over.size > 0) this.#sweep();
    else if (dice < 0.3 && !player.sure) this.#turnAway(player);
    else if (dice < 0.32 && !player.sure && !player.cutOff) this.#renew(player);
    else if (dice < 0.36 && this.#options.backups) this.#choose(player);
    else if (dice < 0.55 && this.#options.backups) this.#back();
    else this.#travel(player);
  }

  /** People change how much it holds, or have it bring a row up to date. */
  #order(player: Player, key: string): void {
    const { lines_max = 1000 } = this.#options.settings ?? {};
    this.#act(player, () => {
      const now = this.#clock(player);
      if (this.#random() < 0.5) player.controller.flush(key, now);
      else player.controller.resize(this.#random() < 0.5 ? 1 : lines_max, now);
    });
  }

  /** What is on its way is known to be coming, and may never come. */
  #foretell({ session, up }: Player): void {
    const command = this.#any(up)?.command;
    if (command?.kind === 'take') this.directory.foretell(session, command.key, command.mode);
  }

  #anyChange(key: string): Partial<CacheWrite> {
    const dice = this.#random();
    if (dice < 0.1) return { value: null };
    if (dice < 0.2) return { expire_ms: 1 + Math.floor(100 * this.#random()) };
    if (dice < 0.3) return { condition: ['version', this.#floor.get(key) ?? 0] };
    return {};
  }

  /** Something of what is on its way arrives. */
  #travel(player: Player): void {
    const { up, down, controller } = player;
    if (player.cutOff) {
      player.cutOff = this.#random() < 0.97;
      return;
    }
    if (up.length > 0 && (down.length === 0 || this.#random() < 0.5)) {
      const sent = up.shift() as Player['up'][number];
      const { key } = sent.command;
      if (sent.command.kind === 'take' && this.#random() < 0.02)
        down.push({ kind: this.#random() < 0.5 ? 'refused' : 'unanswered', key });
      else this.#apply(player.session, sent);
      return;
    }
    if (down.length === 0) return;
    const at = Math.floor(this.#random() * down.length);
    const what = down[at] as Told;
    // A recall is told again and again until the line is back, and may come once more after that.
    if (what.kind !== 'recall' || this.#random() < 0.8) down.splice(at, 1);
    const now = this.#clock(player);
    this.trace.push(`${player.id} receives ${what.kind} ${what.key} ${JSON.stringify(what)}`);
    this.#act(player, () => {
      if (what.kind === 'grant') controller.onGrant(what.key, what.grant, now);
      else if (what.kind === 'recall') controller.onRecall(what.key, what.grant, what.to, now);
      else if (what.kind === 'flushed') controller.onFlushed(what.key, what.grant, what.version, what.backup, now);
      else if (what.kind === 'unanswered') controller.onGrantTimeout(what.key, now);
      else for (const request of controller.onGrantRejected(what.key)) player.waiting.delete(request);
    });
  }

  #apply(session: number, { command, left_ms }: Player['up'][number]): void {
    this.trace.push(`the shard applies ${command.kind} ${command.key} of session ${session}`);
    if (command.kind === 'take') this.directory.take(session, command.key, command.mode, command.backup);
    else {
      const { key, grant, keep, backup, record } = command;
      const sent = record && { value: record.value, version: record.version, expire_left_ms: left_ms };
      this.directory.give(session, key, grant, keep, backup, sent);
    }
  }

  #mayFail(): boolean {
    if (!this.#options.failures) return false;
    return !this.#options.backups || this.#isWell || this.#hasRecovered();
  }

  /** The rows have all that was told, and nobody counts on a session in doubt. */
  #hasRecovered(): boolean {
    const fit = new Set([0, ...this.players.filter(({ sure }) => sure).map(({ session }) => session)]);
    const rows = this.#keys.map((key) => ({ key, ...this.directory.row(key) }));
    this.#isWell =
      rows.every(({ key, version }) => version >= (this.#floor.get(key) ?? 0)) &&
      rows.every((row) =>
        [row.backup, ...row.holders.keys(), ...row.waiting.map(({ session }) => session)].every((one) => fit.has(one)),
      ) &&
      this.players.every(({ controller }) =>
        [...controller.list()].every(([, state, , backup]) => state !== 'M' || fit.has(backup)),
      );
    return this.#isWell;
  }

  /** An owner looks for somebody who is up, as far as it can tell. */
  #choose(player: Player): void {
    const other = this.#any(this.players.filter((one) => one !== player));
    this.#act(player, () => player.controller.setBackupReplica(other?.session ?? 0, this.#clock(player)));
  }

  /** Something between owners and backups arrives, or a backup answers for an owner that is gone. */
  #back(): void {
    const orphan = this.#any(this.directory.orphans());
    const successor = this.players.find(({ session }) => session === orphan?.backup);
    if (orphan !== undefined && successor !== undefined) {
      const record = successor.backups.seal(orphan.owner).get(orphan.key) ?? null;
      const sent = record && { value: record.value, version: record.version, expire_left_ms: 0 };
      this.trace.push(`${successor.id} recovers for session ${orphan.owner}: ${orphan.key} ${record?.version}`);
      this.directory.recover(successor.session, orphan.owner, orphan.key, sent);
      return;
    }
    const copy = this.#copies.splice(Math.floor(this.#random() * this.#copies.length), 1)[0];
    if (copy === undefined) return;
    const { owner, backup, key } = copy;
    if ('kept' in copy) {
      const player = this.players.find(({ session }) => session === owner);
      if (player !== undefined)
        this.#act(player, () => player.controller.onBackupAck(key, backup, copy.kept, this.#clock(player)));
      return;
    }
    const player = this.players.find(({ session }) => session === backup);
    // What is meant for a former life of it finds nobody.
    if (player?.sure && player.backups.store(owner, key, copy.record))
      this.#copies.push({ owner, backup, key, kept: copy.record.version });
  }

  /** A crash; or it stands still, and may lose its session meanwhile. */
  #fail(player: Player): void {
    const dice = this.#random();
    this.#isWell = false;
    this.failures++;
    player.sure = false;
    if (dice < 0.4) {
      this.trace.push(`${player.id} crashes`);
      this.#over.add(player.session);
      player.controller = this.#controller();
      player.waiting.clear();
      // What it sent is on its way, and may arrive before the shard knows.
      for (const command of player.up) if (this.#random() < 0.5) this.#apply(player.session, command);
      this.#restart(player);
      return;
    }
    player.controller.onLeaseUncertain();
    player.cutOff = this.#random() < 0.7;
    this.trace.push(`${player.id} has no valid lease`);
    if (dice < 0.7) this.#over.add(player.session);
  }

  /** It sends those who wait to another cache. */
  #turnAway(player: Player): void {
    this.trace.push(`${player.id} rejects all waiting requests`);
    for (const request of player.controller.abandonRequests()) player.waiting.delete(request);
  }

  /** It hears whether its session lives. */
  #renew(player: Player): void {
    if (this.#isOver(player.session)) {
      this.trace.push(`${player.id} learns that its session has ended`);
      this.#act(player, () => player.controller.onSessionEnded(this.#clock(player)));
      this.#restart(player);
    } else {
      player.sure = true;
      this.#act(player, () => player.controller.onLeaseValid(this.#clock(player)));
    }
  }

  #restart(player: Player): void {
    player.session = ++this.#sessions;
    player.cutOff = false;
    player.backups.clear();
    player.up = [];
    player.down = [];
    player.sure = true;
    this.#act(player, () => player.controller.onLeaseValid(this.#clock(player)));
  }

  readonly #swept = new Set<number>();

  #isOver(session: number): boolean {
    return this.#over.has(session) || this.#swept.has(session);
  }

  #sweep(): void {
    const [session] = this.#over;
    if (session === undefined) return;
    this.#over.delete(session);
    this.#swept.add(session);
    this.trace.push(`the shard sweeps session ${session}`);
    this.directory.sweep(session);
  }

  #tick(player: Player): void {
    this.#act(player, () => player.controller.tick(this.#clock(player)));
  }

  #act(player: Player, act: () => void): void {
    act();
    this.#collect(player);
  }

  /** Does what the controller wants done. */
  #collect(player: Player): void {
    for (const action of player.controller.drainActions()) {
      switch (action.kind) {
        case 'take':
          player.up.push({ command: action, left_ms: 0 });
          break;
        case 'give': {
          const until_ms = action.record?.until_ms ?? Number.POSITIVE_INFINITY;
          const left_ms = until_ms === Number.POSITIVE_INFINITY ? 0 : Math.max(1, until_ms - this.#clock(player));
          player.up.push({ command: action, left_ms });
          break;
        }
        case 'record':
          this.#copies.push({ owner: player.session, backup: action.backup, key: action.key, record: action.record });
          break;
        case 'tell':
        case 'refuse':
          this.#answered(player, action.request, action.record);
          break;
        case 'drop':
          player.waiting.delete(action.request);
          break;
        default:
      }
    }
  }

  #begin(player: Player, key: string, change: CacheWrite | null): Request {
    const request = { key, change, floor: this.#floor.get(key) ?? 0 };
    player.waiting.add(request);
    this.trace.push(`${player.id} ${change === null ? 'reads' : 'writes'} ${key} ${change?.value ?? ''}`);
    return request;
  }

  /** Versions of a key only grow, nobody is told less than was told before he asked, and a version has one value for all. */
  #answered(player: Player, request: Request, { value, version }: LineRecord): void {
    const { key, floor } = request;
    const text = value === null ? 'nothing' : `${value}`;
    this.trace.push(`${player.id} returns ${key} ${text}, version ${version}`);
    expect(player.waiting.delete(request), 'a request gets exactly one response').to.equal(true);
    expect(version, `${player.id} returned a stale version of ${key}`).to.be.at.least(floor);
    const known = this.#values.get(`${key} ${version}`);
    if (known !== undefined) expect(text, `version ${version} of ${key}`).to.equal(known);
    this.#values.set(`${key} ${version}`, text);
    this.#floor.set(key, Math.max(version, this.#floor.get(key) ?? 0));
    this.told++;
  }

  #clock({ rate }: Player): number {
    return this.now_ms * rate;
  }

  #controller(): CacheController<Request> {
    return new CacheController({
      lines_max: 1000,
      bytes_max: 1 << 20,
      policy: 'lru',
      canOwn: true,
      flush_ms: 1000,
      ...this.#options.settings,
    });
  }

  #any<T>(items: readonly T[]): T | undefined {
    return items[Math.floor(this.#random() * items.length)];
  }
}
