/** The UTC offsets of an IANA time zone, from this node's time zone data. */

/** Limits the cache, because each formatter takes tens of kilobytes and clients choose the zone names. */
const CACHED_ZONES_MAX = 1024;
const zoneCache = new Map<string, TimeZone>();

/** Matches a UTC offset such as +02:00. Nodes of the previous release can run a Node.js whose Intl has no offsets. */
const OFFSET_PATTERN = /^([+-])([01]\d|2[0-3])(?::?([0-5]\d))?$/;

export class UnknownTimeZoneError extends RangeError {
  override readonly name = 'UnknownTimeZone';

  constructor(zone: string) {
    const runtime = `Node.js ${process.versions.node}`;
    super(
      `time zone ${zone} is unknown to ${runtime}: use an IANA name such as Europe/Berlin or an offset such as +02:00, or upgrade Node.js if the zone is new`,
    );
  }
}

export class TimeZone {
  /** The offset of UTC or of a fixed zone such as +02:00; undefined for a named zone. */
  readonly fixed_offset_ms: number | undefined;
  readonly #formatter: Intl.DateTimeFormat | undefined;

  /** Returns the time zone called `name`, or UTC for ''. @throws UnknownTimeZoneError */
  static fromName(name: string): TimeZone {
    const key = name.toLowerCase();
    let zone = zoneCache.get(key);
    if (zone === undefined) {
      zone = new TimeZone(name);
      if (zoneCache.size === CACHED_ZONES_MAX) zoneCache.clear();
      zoneCache.set(key, zone);
    }
    return zone;
  }

  private constructor(name: string) {
    const [, sign, hours, minutes = '0'] = OFFSET_PATTERN.exec(name || '+00') ?? [];
    if (sign !== undefined) {
      this.fixed_offset_ms = (sign === '+' ? 60_000 : -60_000) * (Number(hours) * 60 + Number(minutes));
      return;
    }
    try {
      this.#formatter = new Intl.DateTimeFormat('en-US', { timeZone: name, timeZoneName: 'longOffset' });
    } catch {
      throw new UnknownTimeZoneError(name);
    }
  }

  /** Local time minus UTC at `instant`, in ms. */
  offsetAt(instant: number): number {
    const match = /GMT([^\d])(\d+):(\d+)(?::(\d+))?/.exec(this.#formatter?.format(instant) ?? '');
    if (match === null) return this.fixed_offset_ms ?? 0;
    const [, sign, hours, minutes, seconds = '0'] = match;
    return (sign === '+' ? 1000 : -1000) * (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds));
  }

  /** The instant at which the offset changes. The offsets at `from` and `to`, both whole seconds, must differ. */
  findTransition(from: number, to: number): number {
    const offset = this.offsetAt(from);
    let [before, after] = [from, to];
    while (after - before > 1000) {
      const middle = before + Math.floor((after - before) / 2000) * 1000;
      if (this.offsetAt(middle) === offset) before = middle;
      else after = middle;
    }
    return after;
  }
}
