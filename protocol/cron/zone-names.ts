/** Resolves the name of a schedule's time zone, with this node's time zone data. */

/** Resolving a name takes longer than a search. The cache has a limit, because clients choose the names. */
const CACHED_NAMES_MAX = 1024;
const zoneByName = new Map<string, string>();

export class UnknownTimeZoneError extends RangeError {
  override readonly name = 'UnknownTimeZone';

  constructor(zone: string) {
    const runtime = `Node.js ${process.versions.node}`;
    super(
      `time zone ${zone} is unknown to ${runtime}: use an IANA name such as Europe/Berlin or an offset such as +02:00, or upgrade Node.js if the zone is new`,
    );
  }
}

/** Returns `unix_ms` in the time zone called `name`, or in UTC for ''. @throws UnknownTimeZoneError */
export function toZonedTime(unix_ms: number, name: string): Temporal.ZonedDateTime {
  const instant = Temporal.Instant.fromEpochMilliseconds(Math.floor(unix_ms));
  try {
    if (zoneByName.size > CACHED_NAMES_MAX) zoneByName.clear();
    return instant.toZonedDateTimeISO(zoneByName.getOrInsertComputed(name || 'UTC', resolveZone));
  } catch {
    throw new UnknownTimeZoneError(name);
  }
}

/** A schedule can have any name that Intl knows, such as JST, but Temporal accepts only those of IANA. */
function resolveZone(name: string): string {
  const { timeZone } = new Intl.DateTimeFormat('en-US', { timeZone: name }).resolvedOptions();
  const [, zone = '', hours, summer] = /^SystemV\/(.ST(\d+)(.DT)?)$/.exec(timeZone) ?? [];
  if (hours === undefined) return timeZone;
  if (summer === undefined) return `Etc/GMT+${hours}`;
  return { AST4ADT: 'America/Halifax', YST9YDT: 'America/Anchorage' }[zone] ?? zone;
}
