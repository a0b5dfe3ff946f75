/**
 * Keeps a leaving member in the cluster while it has one of the last copies of a file, until enough other members have one. The leader of `c` asks again and
 * again while a member leaves. Each check goes on behind the last version that does not need the member.
 */
import type { FileService } from '../services/files/files.js';

/** Versions that are checked at a time, and the pause before the next ones, ms. */
const VERSIONS_PER_CHECK_MAX = 1000;
const NEXT_CHECK_DELAY_MS = 20;
/** Delay before the next question while other members are getting the files, ms. */
const REPLICATION_POLL_MS = 1000;

export class LastCopyGuard {
  readonly #files: () => FileService;
  /** For each leaving member, the version up to which all files are safe without it, as long as the same other members stay. */
  readonly #progress = new Map<string, { readonly staying: string; readonly upTo: number }>();

  constructor(files: () => FileService) {
    this.#files = files;
  }

  /** How long the member has to stay at least, ms; 0: it can leave. */
  requiredStay(leaving: string, staying: readonly string[]): number {
    const files = this.#files();
    const quorum = files.quorumOf(staying);
    const key = [quorum.nodes, quorum.zones, ...staying].join();
    const previous = this.#progress.get(leaving);
    let upTo = previous?.staying === key ? previous.upTo : 0;
    let budget = VERSIONS_PER_CHECK_MAX;
    let stay_ms = 0;
    for (const version of files.versionsAfter(upTo)) {
      const isSafe = () => quorum.isMetBy(staying.filter((id) => files.hasContents(id, version)));
      if (budget-- === 0) stay_ms = NEXT_CHECK_DELAY_MS;
      else if (files.hasContents(leaving, version) && !isSafe()) stay_ms = REPLICATION_POLL_MS;
      if (stay_ms > 0) break;
      upTo = version.number;
    }
    this.#progress.set(leaving, { staying: key, upTo });
    return stay_ms;
  }
}
