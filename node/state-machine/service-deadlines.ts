/**
 * The deadlines of a state machine's services. Reading them visits dozens of tables, and a leader needs them several
 * times between two log entries, so they are cached until the next entry.
 */
import type { Effects, GroupService, Instant, Position } from '../engine/service.js';

/** The earliest deadline on each clock of an `Instant`, or Infinity. */
type Deadlines = Readonly<Record<'time' | 'date' | 'wall', number>>;

const NEVER = Number.POSITIVE_INFINITY;

export class ServiceDeadlines {
  readonly #services: readonly ReturnType<typeof toTimedService>[];
  #cached: Deadlines | undefined;

  constructor(services: readonly GroupService[]) {
    this.#services = services.filter((service) => service.advance !== undefined).map(toTimedService);
  }

  earliest(): Deadlines {
    if (this.#cached !== undefined) return this.#cached;
    const earliest = { time: NEVER, date: NEVER, wall: NEVER };
    for (const { time, date, wall } of this.#services) {
      earliest.time = Math.min(earliest.time, time?.() ?? NEVER);
      earliest.date = Math.min(earliest.date, date?.() ?? NEVER);
      earliest.wall = Math.min(earliest.wall, wall?.() ?? NEVER);
    }
    this.#cached = earliest;
    return earliest;
  }

  /** Must be called if the state changes other than after `runDueWork`. */
  invalidate(): void {
    this.#cached = undefined;
  }

  /** Advances the services whose deadline has passed, before a log entry changes the state. */
  runDueWork(at: Position, effects: Effects): void {
    const cached = this.#cached;
    this.invalidate();
    if (cached !== undefined && !isDue(cached.time, cached.date, cached.wall, at)) return;
    for (const { service, time, date, wall } of this.#services)
      if (isDue(time?.() ?? NEVER, date?.() ?? NEVER, wall?.() ?? NEVER, at)) service.advance?.(at, effects);
  }
}

/** Bound methods save the slow lookups on objects of many classes. */
function toTimedService(service: GroupService) {
  return {
    service,
    time: service.deadline?.bind(service),
    date: service.dateDeadline?.bind(service),
    wall: service.wallDeadline?.bind(service),
  };
}

function isDue(time: number, date: number, wall: number, at: Instant): boolean {
  return time <= at.time || date <= at.date || wall <= (at.wall ?? 0);
}
