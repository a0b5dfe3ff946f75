/**
 * Counts the file versions by the set of members that have them. One report or membership change can concern every
 * version, so the census follows such changes in steps, outside of log entries. No command's result depends on it.
 */
import { LIMITS } from '../../../protocol/limits.js';
import { addFiles, NO_FILES } from '../../../protocol/schema/file-safety.js';
import type { FileAmount, FileCensus } from '../../../protocol/schema/node-state.js';
import { domainSizes, type ZoneLookup } from '../../../protocol/schema/primitives/replication.js';
import { type ContentsReport, type FileVersionsRow, isHeldBy, type VersionRow } from './rows.js';

/** Enough for the versions without a copy, and for those that each member has alone. */
const LISTED_GROUPS_MAX = LIMITS.members_max + 1;

/** Each member's report, or undefined if it has sent none. */
type Reports = ReadonlyMap<string, ContentsReport | undefined>;

export interface CensusSource {
  reportByMember(): Reports;
  versionsAfter(number: number): Iterable<VersionRow>;
  isNewest(number: number): boolean;
  readonly zoneOf: ZoneLookup;
}

/** A change of the reports. The versions up to `after` are counted by `reports`, and it concerns none after `upTo`. */
interface Recount {
  readonly reports: Reports;
  after: number;
  readonly upTo: number;
}

export class CopyCensus {
  readonly #source: CensusSource;
  /** The keys are the space-separated IDs of the members that have the versions. */
  readonly #amountByHolders = new Map<string, FileAmount>();
  #reports: Reports = new Map();
  #recount: Recount | null = null;
  /** The census before the running recounts began, which stands in for it until they are complete. */
  #previous: FileCensus | null = null;

  constructor(source: CensusSource) {
    this.#source = source;
  }

  onFileChanged(previous: FileVersionsRow | undefined, file: FileVersionsRow | undefined): void {
    this.#countFile(previous, -1);
    this.#countFile(file, 1);
  }

  /** Null until the versions have been counted for the first time. Call `catchUp()` first. */
  get summary(): FileCensus | null {
    return this.#recount === null ? this.#summarize() : this.#previous;
  }

  /** Recounts at most `budget` versions whose holders may have changed. Returns true if the census is then current. */
  catchUp(budget: number): boolean {
    if (this.#recount === null) {
      this.#recount = this.#findRecount();
      if (this.#recount === null) return true;
      this.#previous = this.#reports.size === 0 ? null : this.#summarize();
    }
    let remaining = budget;
    for (; this.#recount !== null; this.#recount = this.#findRecount()) {
      const recount = this.#recount;
      for (const version of this.#source.versionsAfter(recount.after)) {
        if (version.number > recount.upTo) break;
        if (remaining-- === 0) return false;
        const isNewest = this.#source.isNewest(version.number);
        this.#count(version, isNewest, -1);
        recount.after = version.number;
        this.#count(version, isNewest, 1);
      }
      this.#reports = recount.reports;
    }
    return true;
  }

  /** Takes one member's report at a time, because the ranges of two reports can lie far apart. */
  #findRecount(): Recount | null {
    const current = this.#source.reportByMember();
    if (current.size !== this.#reports.size || [...current.keys()].some((id) => !this.#reports.has(id)))
      return { reports: current, after: 0, upTo: Number.POSITIVE_INFINITY };
    for (const [id, report] of current) {
      const counted = this.#reports.get(id);
      if (counted !== report) return { reports: new Map(this.#reports).set(id, report), ...rangeOf(counted, report) };
    }
    return null;
  }

  #countFile(file: FileVersionsRow | undefined, sign: 1 | -1): void {
    file?.versions.forEach((version, i) => {
      this.#count(version, i === 0 && file.deletionNumber === 0, sign);
    });
  }

  #count(version: VersionRow, isNewest: boolean, sign: 1 | -1): void {
    // An empty file has no contents to lose.
    if (version.size === 0) return;
    const recount = this.#recount;
    let key = '';
    for (const [id, report] of recount !== null && version.number <= recount.after ? recount.reports : this.#reports)
      if (isHeldBy(id, report, version)) key = key === '' ? id : `${key} ${id}`;
    const amount = { files: Number(isNewest), versions: 1, bytes: version.size };
    const total = addFiles(this.#amountByHolders.get(key) ?? NO_FILES, amount, sign);
    if (total.versions === 0) this.#amountByHolders.delete(key);
    else this.#amountByHolders.set(key, total);
  }

  #summarize(): FileCensus {
    const groups = [...this.#amountByHolders]
      .map(([key, amount]) => ({ on: key === '' ? [] : key.split(' '), ...amount }))
      .sort((a, b) => a.on.length - b.on.length || (a.on.join() < b.on.join() ? -1 : 1));
    const rest = groups.splice(LISTED_GROUPS_MAX);
    const [weakest] = rest;
    if (weakest === undefined) return { groups, unlisted: null };
    const domains = rest.reduce(
      (lowest, { on }) => Math.min(lowest, domainSizes(on, this.#source.zoneOf).length),
      weakest.on.length,
    );
    return { groups, unlisted: { copies: weakest.on.length, domains } };
  }
}

const NO_REPORT: ContentsReport = { upToVersion: 0, missing: new Set() };

/** Returns the range of the versions about which two reports of one member can differ. */
function rangeOf(a = NO_REPORT, b = NO_REPORT): Omit<Recount, 'reports'> {
  const changed = [...a.missing, ...b.missing].filter((number) => a.missing.has(number) !== b.missing.has(number));
  if (a.upToVersion !== b.upToVersion)
    changed.push(Math.min(a.upToVersion, b.upToVersion) + 1, Math.max(a.upToVersion, b.upToVersion));
  return changed.length === 0 ? { after: 0, upTo: 0 } : { after: Math.min(...changed) - 1, upTo: Math.max(...changed) };
}
