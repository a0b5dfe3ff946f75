/**
 * Records in the coordination group which file versions this node has. `file.holds` covers all versions up to a number,
 * with a limited list of exceptions. If more are missing, `file.copies` corrects the later versions one by one.
 */
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../protocol/platform/timer-heap.js';
import { FILE_SERVICE } from '../../protocol/schema/services/files.js';
import type { FileService } from '../services/files/file-service.js';
import { isHeldBy } from '../services/files/rows.js';
import type { MissingVersions } from './missing-versions.js';

/** Delay before this node reports which file versions it has; the longer delay applies if only the scan advanced. */
const REPORT_DELAY_MS = 1000;
const PROGRESS_REPORT_DELAY_MS = 60_000;
const MISSING_VERSIONS_MAX = FILE_SERVICE.limits.missing_max.value;
const CORRECTIONS_MAX = FILE_SERVICE.limits.corrections_max.value;

type Done = (isSuccess: boolean) => void;

export interface VersionReporterHost {
  readonly self: string;
  /** The file names and versions that this node has applied; null while a snapshot is replacing them. */
  metadata(): FileService | null;
  /** Waits until this node has applied all committed changes to files. `isCurrent` is false if there is no leader. */
  catchUp(done: (isCurrent: boolean) => void): void;
  /** Runs `file.holds`. */
  reportVersions(upTo: number, missing: readonly number[], done: Done): void;
  /** Runs `file.copies`. */
  correctVersions(held: readonly number[], missing: readonly number[], done: Done): void;
  onStatusChanged(): void;
}

export class VersionReporter {
  readonly #host: VersionReporterHost;
  readonly #timers: TimerHeap;
  readonly #missing: MissingVersions['all'];
  readonly #checkedUpTo: () => number | null;
  readonly #timer = new CallbackTimer(() => this.#report());
  #isReporting = false;
  /** The versions whose state on this node has changed since the last report began. */
  #changed = new Set<number>();
  /** The rows of the versions after `after`, up to `upTo`, name this node correctly, except for those in `#changed`. */
  #corrected = { after: 0, upTo: 0 };
  /** Counts the missing versions that the cluster believed this node to have, and those that a report has covered. */
  readonly #losses = { found: 0, reported: 0 };

  /** `checkedUpTo` returns the version up to which `missing` is complete, or null during a check of all versions. */
  constructor(
    host: VersionReporterHost,
    timers: TimerHeap,
    missing: MissingVersions,
    checkedUpTo: () => number | null,
  ) {
    this.#host = host;
    this.#timers = timers;
    this.#missing = missing.all;
    this.#checkedUpTo = checkedUpTo;
  }

  /** True while the cluster believes that this node has a version that it lacks. */
  get hasUnreportedLoss(): boolean {
    return this.#losses.reported < this.#losses.found;
  }

  /** Called if the cluster's record of a version may be wrong. `isLoss`: it names this node as a holder. */
  onVersionChanged(number: number, isLoss: boolean): void {
    this.#changed.add(number);
    if (isLoss) this.#losses.found++;
    this.#schedule(REPORT_DELAY_MS);
  }

  onScanAdvanced(): void {
    const reported = this.#host.metadata()?.reportOf(this.#host.self)?.upToVersion ?? 0;
    if ((this.#checkedUpTo() ?? 0) > reported) this.#schedule(PROGRESS_REPORT_DELAY_MS);
  }

  /** Sends any changes without the usual delay. */
  flush(): void {
    if (this.#changed.size > 0) this.#schedule(0);
  }

  #schedule(within_ms: number): void {
    if (this.#timer.slot === UNSET_SLOT || this.#timer.at_ms > this.#timers.now() + within_ms)
      this.#timers.set(this.#timer, within_ms);
  }

  #report(): void {
    const checkedUpTo = this.#checkedUpTo();
    if (this.#isReporting || checkedUpTo === null) {
      this.#schedule(REPORT_DELAY_MS);
      return;
    }
    const missing: number[] = [];
    let upTo = checkedUpTo;
    for (const [number] of this.#missing.scan(0, checkedUpTo + 1)) {
      if (missing.length === MISSING_VERSIONS_MAX) {
        upTo = number - 1;
        break;
      }
      missing.push(number);
    }
    const changed = this.#changed;
    const { found } = this.#losses;
    this.#changed = new Set();
    this.#isReporting = true;
    // The corrections go first, because a report that covers fewer versions than the last one exposes their rows.
    this.#correct(upTo, checkedUpTo, changed, (isCorrected) =>
      this.#send(upTo, missing, (isReported) => {
        this.#isReporting = false;
        const isComplete = isCorrected && isReported;
        if (isComplete && this.hasUnreportedLoss) {
          this.#losses.reported = found;
          this.#host.onStatusChanged();
        }
        // A version that is still being checked can hold back `checkedUpTo`.
        for (const number of changed)
          if (number > checkedUpTo) this.onVersionChanged(number, this.#missing.get(number) !== undefined);
        if (!isComplete) this.#schedule(isReported ? PROGRESS_REPORT_DELAY_MS : REPORT_DELAY_MS);
      }),
    );
  }

  /** The leader replies before this node applies the report. Until then, this node's census hides a loss. */
  #send(upTo: number, missing: readonly number[], done: Done): void {
    this.#host.reportVersions(upTo, missing, (isReported) =>
      isReported && this.hasUnreportedLoss ? this.#host.catchUp(done) : done(isReported),
    );
  }

  /** Makes the rows of the versions after `after`, up to `upTo`, name this node if and only if it has them. */
  #correct(after: number, upTo: number, changed: ReadonlySet<number>, done: Done): void {
    let from = after < this.#corrected.after ? after : Math.max(after, this.#corrected.upTo);
    for (const number of changed) if (number > after) from = Math.min(from, number - 1);
    const finish: Done = (isSuccess) => {
      this.#corrected = { after, upTo: isSuccess ? upTo : after };
      done(isSuccess);
    };
    if (from >= upTo) finish(true);
    else this.#host.catchUp((isCurrent) => (isCurrent ? this.#correctPage(from, upTo, finish) : finish(false)));
  }

  #correctPage(after: number, upTo: number, done: Done): void {
    const metadata = this.#host.metadata();
    if (metadata === null) {
      done(false);
      return;
    }
    const held: number[] = [];
    const missing: number[] = [];
    let last = after;
    let count = 0;
    for (const version of metadata.versionsAfter(after)) {
      if (version.number > upTo || count++ === CORRECTIONS_MAX) break;
      last = version.number;
      const isHeld = this.#missing.get(last) === undefined;
      if (isHeld !== isHeldBy(this.#host.self, undefined, version)) (isHeld ? held : missing).push(last);
    }
    const next = () => this.#correctPage(last, upTo, done);
    if (last === after) done(true);
    else if (held.length + missing.length === 0) this.#timers.defer(next);
    else this.#host.correctVersions(held, missing, (isSuccess) => (isSuccess ? next() : done(false)));
  }
}
