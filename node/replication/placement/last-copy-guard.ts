/**
 * Keeps a leaving member in the cluster while it has one of the last copies of a file, until enough other members have
 * a copy. The coordination group's leader polls this check, which resumes after the last safe file version.
 */
import type { FileService } from '../../services/files/file-service.js';

const VERSIONS_PER_CHECK_MAX = 1000;
const NEXT_CHECK_DELAY_MS = 20;
/** Poll interval while other members are still replicating a leaving member's files. */
const REPLICATION_POLL_MS = 1000;

export class LastCopyGuard {
  readonly #files: () => FileService;
  /** For each leaving member, the last file version that is safe without it, valid while the same members remain. */
  readonly #progressByMember = new Map<string, { readonly staying: string; readonly upTo: number }>();

  constructor(files: () => FileService) {
    this.#files = files;
  }

  /** True if a file would be lost without the leaving member, or if that is not known yet. */
  hasOnlyCopies(leaving: string, staying: readonly string[]): boolean {
    const { census } = this.#files();
    const groups = census.catchUp(VERSIONS_PER_CHECK_MAX) ? census.summary?.groups : undefined;
    const isOnlyThere = (on: readonly string[]) => on.includes(leaving) && !on.some((id) => staying.includes(id));
    return groups?.some(({ on, files }) => files > 0 && isOnlyThere(on)) ?? true;
  }

  /** Returns the minimum time in ms that the leaving member must still stay, or 0 if it can leave. */
  remainingStay_ms(leaving: string, staying: readonly string[]): number {
    const files = this.#files();
    const quorum = files.quorumOf(staying);
    const key = [quorum.nodes, quorum.zones, ...staying].join();
    const previous = this.#progressByMember.get(leaving);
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
    this.#progressByMember.set(leaving, { staying: key, upTo });
    return stay_ms;
  }
}
