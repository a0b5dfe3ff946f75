/** The UTC offsets of an IANA time zone, from this node's time zone data. */

/** Formatters that are cached. Each takes tens of kilobytes, and clients choose the spelling of a zone's name. */
const CACHED_MAX = 1024;
const cached = new Map<string, TimeZone>();

export class TimeZone {
  /** Undefined for UTC. */
  readonly #format: Intl.DateTimeFormat | undefined;

  /** '' is UTC. @throws RangeError if the zone is unknown */
  static named(name: string): TimeZone {
    const key = name.toLowerCase();
    let zone = cached.get(key);
    if (zone === undefined) {
      zone = new TimeZone(name);
      if (cached.size === CACHED_MAX) cached.clear();
      cached.set(key, zone);
    }
    return zone;
  }

  private constructor(name: string) {
    this.#format =
      name === '' ? undefined : new Intl.DateTimeFormat('en-US', { timeZone: name, timeZoneName: 'longOffset' });
  }

  /** Local time minus UTC at `instant`, ms. */
  offsetAt(instant: number): number {
    const match = /GMT([^\d])(\d+):(\d+)(?::(\d+))?/.exec(this.#format?.format(instant) ?? '');
    if (match === null) return 0;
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
