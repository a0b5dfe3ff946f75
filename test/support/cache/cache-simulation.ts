/**
 * A seeded simulation of several caches and one shard. Messages are delayed and reordered, and caches pause, lose their
 * sessions and crash. Every read and write is checked against one register per key.
 */
import { expect } from 'chai';
import { BackupRecords, type UnflushedRecord } from '../../../node/cache/backup-records.js';
import type { CacheAction, CacheControllerSettings } from '../../../protocol/coherence/actions.js';
import type { LineRecord } from '../../../protocol/coherence/cache-line.js';
import type { ValueWrite as CacheWrite } from '../../../protocol/coherence/cache-write.js';
import { CacheController } from '../../../protocol/coherence/controller.js';
import { seededRandom } from '../../simulation/environment/time.js';
import { CacheShard, type ShardMessage } from './cache-shard.js';

/** A read or write in flight. */
interface CacheRequest {
  readonly key: string;
  /** The change that a write makes, or null if the request is a read. */
  readonly change: CacheWrite | null;
  /** The highest version of the key that had been returned to any caller when the request began. */
  readonly minVersion: number;
  /** True if `minVersion` had been returned without a value when the request began. */
  readonly wasAbsent: boolean;
}

type ShardCommand = Extract<CacheAction<CacheRequest>, { kind: 'take' | 'give' }>;

/** No cache's clock runs faster than this, relative to the simulation's time. */
const CLOCK_RATE_MAX = 1.025;

/** A simulated process with a cache. */
class SimulatedCache {
  readonly id: string;
  readonly clockRate: number;
  controller: CacheController<CacheRequest>;
  session: number;
  hasLease = true;
  /** While true, the process neither sends nor receives messages. */
  isPartitioned = false;
  /** Commands in flight to the shard, in order. `sentAt_ms` is a time on this cache's clock. */
  commandsToShard: { readonly command: ShardCommand; readonly sentAt_ms: number }[] = [];
  messagesFromShard: ShardMessage[] = [];
  waiting = new Set<CacheRequest>();
  backups = new BackupRecords(1 << 20);

  constructor(id: string, clockRate: number, controller: CacheController<CacheRequest>, session: number) {
    this.id = id;
    this.clockRate = clockRate;
    this.controller = controller;
    this.session = session;
  }
}

export interface CacheSimulationOptions {
  readonly caches: number;
  readonly keys: number;
  /** If true, caches can crash or lose their sessions. */
  readonly failures: boolean;
  /**
   * If true, each write is acknowledged by a backup replica. That tolerates only one failure at a time, so the
   * simulation waits for recovery between failures.
   */
  readonly backups?: boolean;
  /** Maximum number of caches that share a key. Further caches get the value but no copy. */
  readonly sharers_max?: number;
  readonly settings?: Partial<CacheControllerSettings>;
}

/** A record in flight to a backup replica, or its acknowledgement with the stored version. */
type BackupMessage = { readonly owner: number; readonly backup: number; readonly key: string } & (
  | { readonly record: UnflushedRecord }
  | { readonly kept: number }
);

export class CacheSimulation {
  readonly shard: CacheShard;
  readonly caches: SimulatedCache[] = [];
  /** Event log for debugging a failure. */
  readonly trace: string[] = [];
  responseCount = 0;
  now_ms = 0;
  readonly #options: CacheSimulationOptions;
  readonly #random: () => number;
  readonly #keys: string[];
  /** Sessions that have ended, but whose state the shard has not removed yet. */
  readonly #endedSessions = new Set<number>();
  /** The highest version of each key that was returned to any caller. */
  readonly #highestVersions = new Map<string, number>();
  readonly #valuesByKeyAndVersion = new Map<string, string>();
  /** When each version was first returned without a value, by key and version. */
  readonly #absentSince_ms = new Map<string, number>();
  /** The earliest time at which each value that was written with a TTL can expire, by value. */
  readonly #earliestExpiry_ms = new Map<string, number>();
  /** Messages between owners and backup replicas, delivered in random order. */
  readonly #backupMessages: BackupMessage[] = [];
  /**
   * True if neither the shard nor any cache still depends on a failed cache, so that the next failure can be injected.
   */
  #isRecovered = true;
  failureCount = 0;
  #lastSessionId = 0;
  #writeCount = 0;

  constructor(seed: number, options: CacheSimulationOptions) {
    const random = seededRandom(seed);
    this.#random = () => random.uint32() / 2 ** 32;
    this.#options = options;
    this.#keys = Array.from({ length: options.keys }, (_, i) => `k${i}`);
    this.shard = new CacheShard((session, event) => {
      this.caches.find((cache) => cache.session === session)?.messagesFromShard.push(event);
    }, options.sharers_max);
    for (let i = 0; i < options.caches; i++) {
      const clockRate = CLOCK_RATE_MAX - 0.05 + 0.05 * this.#random();
      this.caches.push(new SimulatedCache(`n${i + 1}`, clockRate, this.#createController(), ++this.#lastSessionId));
    }
    for (const cache of this.caches) cache.controller.onLeaseValid(0);
  }

  /** Runs `steps` random events, then stops all faults and waits until every request has completed. */
  runSteps(steps: number): void {
    for (let i = 0; i < steps; i++) this.#runRandomEvent();
    this.drainAndCheck();
  }

  /**
   * Stops new requests and faults, and asserts that every request completes and every cache line can be relinquished.
   */
  drainAndCheck(): void {
    for (const cache of this.caches) if (!cache.hasLease) this.#renewSession(cache);
    this.#runUntilIdle();
    for (const { id, waiting } of this.caches)
      expect([...waiting], `requests that never complete on ${id}`).to.deep.equal([]);
    for (const key of this.#keys) {
      const version = this.shard.versionOf(key);
      expect(version, `version of ${key} stored on the shard`).to.be.at.least(this.#highestVersions.get(key) ?? 0);
    }
    for (const cache of this.caches)
      this.#runAndExecute(cache, () => cache.controller.evictAll(this.#localTime(cache)));
    this.#runUntilIdle();
    for (const { id, controller } of this.caches)
      expect([controller.heldLineCount, controller.bytes], `cache lines and bytes still held by ${id}`).to.deep.equal([
        0, 0,
      ]);
    for (const key of this.#keys) expect(this.shard.holdersOf(key), `holders of ${key}`).to.deep.equal([]);
  }

  #runUntilIdle(): void {
    for (let i = 0; i < 20_000; i++) {
      this.now_ms += 5;
      this.shard.advanceTo(this.now_ms);
      for (const cache of this.caches) this.#tick(cache);
      if (this.#options.backups) this.#deliverBackupMessage();
      const cache = this.#pickRandom(
        this.caches.filter(
          ({ commandsToShard, messagesFromShard }) => commandsToShard.length + messagesFromShard.length > 0,
        ),
      );
      if (cache !== undefined) this.#deliverShardMessage(cache);
      else if (this.#endedSessions.size > 0) this.#sweepEndedSession();
      else if (
        this.shard.orphanedLines().length === 0 &&
        this.caches.every(({ waiting, controller }) => waiting.size === 0 && controller.history.linesByState.M === 0)
      )
        break;
    }
  }

  read(cache: SimulatedCache, key: string): void {
    const request = this.#beginRequest(cache, key, null);
    const line = cache.controller.tryHit(key, this.#localTime(cache));
    if (line !== undefined) this.#checkResponse(cache, request, line.safeRecord);
    else cache.controller.read(key, request, this.#localTime(cache));
    this.#executeActions(cache);
  }

  write(cache: SimulatedCache, key: string, change: Partial<CacheWrite> = {}): void {
    const fullChange = { value: Buffer.from(`w${++this.#writeCount}`), expire_ms: 0, condition: null, ...change };
    const request = this.#beginRequest(cache, key, fullChange);
    cache.controller.write(key, fullChange, request, this.#localTime(cache));
    this.#executeActions(cache);
  }

  #runRandomEvent(): void {
    const cache = this.#pickRandom(this.caches) as SimulatedCache;
    const key = this.#pickRandom(this.#keys) as string;
    const roll = this.#random();
    this.now_ms += this.#random() < 0.02 ? 200 : this.#random();
    this.shard.advanceTo(this.now_ms);
    if (roll < 0.12) this.read(cache, key);
    else if (roll < 0.2) this.write(cache, key, this.#randomChange(key));
    else if (roll < 0.21) this.#runAndExecute(cache, () => cache.controller.evict(key, this.#localTime(cache)));
    else if (roll < 0.215) this.#runOperatorCommand(cache, key);
    else if (roll < 0.23) this.#sendEarlyRecalls(cache);
    else if (roll < 0.25) this.#tick(cache);
    else if (roll < 0.26 && this.#canInjectFailure()) this.#injectFailure(cache);
    else if (roll < 0.28 && this.#endedSessions.size > 0) this.#sweepEndedSession();
    else if (roll < 0.3 && !cache.hasLease) this.#rejectWaiters(cache);
    else if (roll < 0.32 && !cache.hasLease && !cache.isPartitioned) this.#renewSession(cache);
    else if (roll < 0.36 && this.#options.backups) this.#chooseBackupReplica(cache);
    else if (roll < 0.55 && this.#options.backups) this.#deliverBackupMessage();
    else this.#deliverShardMessage(cache);
  }

  /** Simulates an operator who flushes a key or resizes the cache. */
  #runOperatorCommand(cache: SimulatedCache, key: string): void {
    const { lines_max = 1000 } = this.#options.settings ?? {};
    this.#runAndExecute(cache, () => {
      const now = this.#localTime(cache);
      if (this.#random() < 0.5) cache.controller.flush(key, now);
      else cache.controller.resize(this.#random() < 0.5 ? 1 : lines_max, now);
    });
  }

  /** Makes the shard send the recalls for an in-flight request before the request arrives, which it may never do. */
  #sendEarlyRecalls({ session, commandsToShard }: SimulatedCache): void {
    const command = this.#pickRandom(commandsToShard)?.command;
    if (command?.kind === 'take') this.shard.recallEarly(session, command.key, command.mode);
  }

  #randomChange(key: string): Partial<CacheWrite> {
    const roll = this.#random();
    if (roll < 0.1) return { value: null };
    if (roll < 0.2) return { expire_ms: 1 + Math.floor(100 * this.#random()) };
    if (roll < 0.3) return { condition: ['version', this.#highestVersions.get(key) ?? 0] };
    return {};
  }

  /** Delivers one message in flight between the cache and the shard. */
  #deliverShardMessage(cache: SimulatedCache): void {
    const { commandsToShard, messagesFromShard, controller } = cache;
    if (cache.isPartitioned) {
      cache.isPartitioned = this.#random() < 0.97;
      return;
    }
    if (commandsToShard.length > 0 && (messagesFromShard.length === 0 || this.#random() < 0.5)) {
      const sent = commandsToShard.shift() as SimulatedCache['commandsToShard'][number];
      const { key } = sent.command;
      if (sent.command.kind === 'take' && this.#random() < 0.02)
        messagesFromShard.push({ kind: this.#random() < 0.5 ? 'refused' : 'unanswered', key });
      else this.#applyOnShard(cache.session, sent);
      return;
    }
    if (messagesFromShard.length === 0) return;
    const index = Math.floor(this.#random() * messagesFromShard.length);
    const event = messagesFromShard[index] as ShardMessage;
    // The shard resends a recall until the cache line is relinquished, so a duplicate can arrive later.
    if (event.kind !== 'recall' || this.#random() < 0.8) messagesFromShard.splice(index, 1);
    const now = this.#localTime(cache);
    this.trace.push(`${cache.id} receives ${event.kind} ${event.key} ${JSON.stringify(event)}`);
    this.#runAndExecute(cache, () => {
      if (event.kind === 'grant') controller.onGrant(event.key, event.grant, now);
      else if (event.kind === 'recall') controller.onRecall(event.key, event.grant, event.to, now);
      else if (event.kind === 'flushed') controller.onFlushed(event.key, event.grant, event.version, event.backup, now);
      else if (event.kind === 'unanswered') controller.onGrantTimeout(event.key, now);
      else for (const request of controller.onGrantRejected(event.key)) cache.waiting.delete(request);
    });
  }

  #applyOnShard(session: number, { command, sentAt_ms }: SimulatedCache['commandsToShard'][number]): void {
    this.trace.push(`the shard applies ${command.kind} ${command.key} of session ${session}`);
    if (command.kind === 'take') this.shard.take(session, command.key, command.mode, command.backup);
    else this.shard.give(session, command, sentAt_ms);
  }

  #canInjectFailure(): boolean {
    if (!this.#options.failures) return false;
    return !this.#options.backups || this.#isRecovered || this.#hasRecovered();
  }

  /** Returns true if the shard has every acknowledged write and no state depends on a session without a valid lease. */
  #hasRecovered(): boolean {
    const validSessions = new Set([0, ...this.caches.filter(({ hasLease }) => hasLease).map(({ session }) => session)]);
    this.#isRecovered =
      this.#keys.every((key) => this.shard.versionOf(key) >= (this.#highestVersions.get(key) ?? 0)) &&
      this.#keys.every((key) => this.shard.sessionsOf(key).every((session) => validSessions.has(session))) &&
      this.caches.every(({ controller }) =>
        [...controller.list()].every(([, state, , backup]) => state !== 'M' || validSessions.has(backup)),
      );
    return this.#isRecovered;
  }

  /** Gives a cache a random other cache as its backup replica, even one whose failure is still undetected. */
  #chooseBackupReplica(cache: SimulatedCache): void {
    const other = this.#pickRandom(this.caches.filter((item) => item !== cache));
    this.#runAndExecute(cache, () => cache.controller.setBackupReplica(other?.session ?? 0, this.#localTime(cache)));
    // Reassigning the cache lines must be safe even if the former backup replica is alive.
    const former = this.#pickRandom([0, ...cache.controller.formerBackups]);
    if (former) this.#runAndExecute(cache, () => cache.controller.onBackupEnded(former, this.#localTime(cache)));
  }

  /** Delivers one message between an owner and a backup replica, or recovers the cache lines of a lost owner. */
  #deliverBackupMessage(): void {
    const orphan = this.#pickRandom(this.shard.orphanedLines());
    const successor = this.caches.find(({ session }) => session === orphan?.backup);
    if (orphan !== undefined && successor !== undefined) {
      const records = [...successor.backups.seal(orphan.owner)].map(
        ([key, { value, version }]) => [key, { value, version, expiresAt_ms: Number.POSITIVE_INFINITY }] as const,
      );
      const versions = records.map(([key, { version }]) => `${key} ${version}`).join(', ');
      this.trace.push(`${successor.id} recovers for session ${orphan.owner}: ${versions}`);
      this.shard.recover(successor.session, orphan.owner, records);
      return;
    }
    const message = this.#backupMessages.splice(Math.floor(this.#random() * this.#backupMessages.length), 1)[0];
    if (message === undefined) return;
    const { owner, backup, key } = message;
    if ('kept' in message) {
      const cache = this.caches.find(({ session }) => session === owner);
      if (cache !== undefined)
        this.#runAndExecute(cache, () =>
          cache.controller.onBackupAck(key, backup, message.kept, this.#localTime(cache)),
        );
      return;
    }
    const cache = this.caches.find(({ session }) => session === backup);
    // A message for an earlier session of the backup replica has no receiver and is dropped.
    if (cache?.hasLease && cache.backups.store(owner, key, message.record))
      this.#backupMessages.push({ owner, backup, key, kept: message.record.version });
  }

  /** Crashes the cache, or pauses it. A paused cache can lose its session. */
  #injectFailure(cache: SimulatedCache): void {
    const roll = this.#random();
    this.#isRecovered = false;
    this.failureCount++;
    cache.hasLease = false;
    if (roll < 0.4) {
      this.trace.push(`${cache.id} crashes`);
      this.#endedSessions.add(cache.session);
      cache.controller = this.#createController();
      cache.waiting.clear();
      // Commands sent before the crash can still arrive before the shard learns of the crash.
      for (const command of cache.commandsToShard) if (this.#random() < 0.5) this.#applyOnShard(cache.session, command);
      this.#restart(cache);
      return;
    }
    cache.controller.onLeaseUncertain();
    cache.isPartitioned = this.#random() < 0.7;
    this.trace.push(`${cache.id} has no valid lease`);
    if (roll < 0.7) this.#endedSessions.add(cache.session);
  }

  /** Rejects the waiting requests, so that their callers use another cache. */
  #rejectWaiters(cache: SimulatedCache): void {
    this.trace.push(`${cache.id} rejects all waiting requests`);
    for (const request of cache.controller.abandonRequests()) cache.waiting.delete(request);
  }

  /** Lets the cache learn whether its session is still open, and opens a new session if it is not. */
  #renewSession(cache: SimulatedCache): void {
    if (this.#hasSessionEnded(cache.session)) {
      this.trace.push(`${cache.id} learns that its session has ended`);
      this.#runAndExecute(cache, () => cache.controller.onSessionEnded(this.#localTime(cache)));
      this.#restart(cache);
    } else {
      cache.hasLease = true;
      this.#runAndExecute(cache, () => cache.controller.onLeaseValid(this.#localTime(cache)));
    }
  }

  #restart(cache: SimulatedCache): void {
    cache.session = ++this.#lastSessionId;
    cache.isPartitioned = false;
    cache.backups.clear();
    cache.commandsToShard = [];
    cache.messagesFromShard = [];
    cache.hasLease = true;
    this.#runAndExecute(cache, () => cache.controller.onLeaseValid(this.#localTime(cache)));
  }

  readonly #sweptSessions = new Set<number>();

  #hasSessionEnded(session: number): boolean {
    return this.#endedSessions.has(session) || this.#sweptSessions.has(session);
  }

  #sweepEndedSession(): void {
    const [session] = this.#endedSessions;
    if (session === undefined) return;
    this.#endedSessions.delete(session);
    this.#sweptSessions.add(session);
    this.trace.push(`the shard sweeps session ${session}`);
    this.shard.sweep(session);
  }

  #tick(cache: SimulatedCache): void {
    this.#runAndExecute(cache, () => cache.controller.tick(this.#localTime(cache)));
  }

  #runAndExecute(cache: SimulatedCache, act: () => void): void {
    act();
    this.#executeActions(cache);
  }

  /** Executes the actions that the controller has queued. */
  #executeActions(cache: SimulatedCache): void {
    for (const action of cache.controller.drainActions()) {
      switch (action.kind) {
        case 'take':
        case 'give':
          cache.commandsToShard.push({ command: action, sentAt_ms: this.#localTime(cache) });
          break;
        case 'record':
          this.#backupMessages.push({
            owner: cache.session,
            backup: action.backup,
            key: action.key,
            record: action.record,
          });
          break;
        case 'respond':
        case 'conflict':
          this.#checkResponse(cache, action.request, action.record);
          break;
        case 'drop':
          cache.waiting.delete(action.request);
          break;
        default:
      }
    }
  }

  #beginRequest(cache: SimulatedCache, key: string, change: CacheWrite | null): CacheRequest {
    const minVersion = this.#highestVersions.get(key) ?? 0;
    const request = { key, change, minVersion, wasAbsent: this.#absentSince_ms.has(`${key} ${minVersion}`) };
    if (change?.expire_ms)
      this.#earliestExpiry_ms.set(`${change.value}`, this.now_ms + change.expire_ms / CLOCK_RATE_MAX);
    cache.waiting.add(request);
    this.trace.push(`${cache.id} ${change === null ? 'reads' : 'writes'} ${key} ${change?.value ?? ''}`);
    return request;
  }

  /**
   * Checks a response: its version must not be older than any version returned before the request began, and each
   * version must always have the same value, until that value expires.
   */
  #checkResponse(cache: SimulatedCache, request: CacheRequest, { value, version }: LineRecord): void {
    const { key, minVersion, wasAbsent } = request;
    const text = value === null ? 'nothing' : `${value}`;
    this.trace.push(`${cache.id} returns ${key} ${text}, version ${version}`);
    expect(cache.waiting.delete(request), 'a request gets exactly one response').to.equal(true);
    expect(version, `${cache.id} returned a stale version of ${key}`).to.be.at.least(minVersion);
    if (wasAbsent && version === minVersion)
      expect(text, `${cache.id} returned an expired value of ${key}`).to.equal('nothing');
    this.#checkValue(`${key} ${version}`, value);
    this.#highestVersions.set(key, Math.max(version, this.#highestVersions.get(key) ?? 0));
    this.responseCount++;
  }

  /** An owner writes an expired value back as deleted without a new version, so a version can lose its value. */
  #checkValue(keyAndVersion: string, value: Buffer | null): void {
    if (value !== null) {
      const known = this.#valuesByKeyAndVersion.get(keyAndVersion);
      if (known !== undefined) expect(`${value}`, `value of ${keyAndVersion}`).to.equal(known);
      this.#valuesByKeyAndVersion.set(keyAndVersion, `${value}`);
    } else if (!this.#absentSince_ms.has(keyAndVersion)) this.#absentSince_ms.set(keyAndVersion, this.now_ms);
    const written = this.#valuesByKeyAndVersion.get(keyAndVersion);
    const absentSince_ms = this.#absentSince_ms.get(keyAndVersion);
    if (written === undefined || absentSince_ms === undefined) return;
    const expiry_ms = this.#earliestExpiry_ms.get(written) ?? Number.POSITIVE_INFINITY;
    expect(absentSince_ms, `${keyAndVersion} lost its value ${written} before it expired`).to.be.at.least(expiry_ms);
  }

  #localTime({ clockRate }: SimulatedCache): number {
    return this.now_ms * clockRate;
  }

  #createController(): CacheController<CacheRequest> {
    return new CacheController({
      lines_max: 1000,
      bytes_max: 1 << 20,
      policy: 'lru',
      canOwn: true,
      flush_ms: 1000,
      ...this.#options.settings,
    });
  }

  #pickRandom<T>(items: readonly T[]): T | undefined {
    return items[Math.floor(this.#random() * items.length)];
  }
}
