/** Parses and formats sizes and durations with units, for settings and for the CLI. */

/** The unit that applies to a duration or size that is written as a plain number. */
export type BaseUnit = 'ms' | 'bytes';

type Units = readonly (readonly [name: string, factor: number])[];

/** Duration units, largest first. The lists of size units have the same order. */
const DURATION_UNITS: Units = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
  ['ms', 1],
];
const BINARY_SIZES: Units = ['TiB', 'GiB', 'MiB', 'KiB'].map((name, i) => [name, 1024 ** (4 - i)]);
const DECIMAL_SIZES: Units = ['TB', 'GB', 'MB', 'kB', 'B'].map((name, i) => [name, 1000 ** (4 - i)]);

/** Unit multipliers. `M` as in `512M` is omitted: Kubernetes reads it as decimal, Docker and systemd as binary. */
const UNIT_FACTORS: Readonly<Record<BaseUnit, ReadonlyMap<string, number>>> = {
  ms: new Map(DURATION_UNITS),
  bytes: new Map(
    [
      ...BINARY_SIZES,
      ...BINARY_SIZES.map(([name, factor]) => [name.slice(0, -1), factor] as const),
      ...DECIMAL_SIZES,
    ].map(([name, factor]) => [name.toLowerCase(), factor]),
  ),
};

/** Parses `2s`, `1.5 GiB`, `512Mi` or an integer count of `unit`. Returns undefined for any other text. */
export function parseQuantity(text: string, unit: BaseUnit): number | undefined {
  if (/^\d+$/.test(text)) return Number(text);
  // Three digits after the point are rejected, because the point could be a thousands separator, as in 1.000 ms.
  const [, number, name = ''] = /^(\d+(?:\.\d{1,2})?|0\.\d+) ?([A-Za-z]+)$/.exec(text) ?? [];
  const factor = UNIT_FACTORS[unit].get(unit === 'bytes' ? name.toLowerCase() : name);
  return factor === undefined ? undefined : Math.round(Number(number) * factor);
}

/** Formats an integer count of `unit` exactly, in a form that `parseQuantity` accepts. */
export function formatQuantity(value: number, unit: BaseUnit | null): string {
  const units = unit === null || value === 0 ? [] : unit === 'ms' ? DURATION_UNITS : BINARY_SIZES;
  const [name, factor] = units.find(([, factor]) => value % factor === 0) ?? ['', 1];
  return `${value / factor}${name}`;
}

/** The unit of a numeric setting, derived from the suffix of its name; null for a count. */
export function baseUnitOfSetting(setting: string): BaseUnit | null {
  if (setting.endsWith('_ms')) return 'ms';
  return /_(bytes|budget)$/.test(setting) ? 'bytes' : null;
}

/** Describes the permitted range and units of a value, for error messages. */
export function describeUnits(unit: BaseUnit, min: number, max: number): string {
  const range = `${formatQuantity(min, unit)} to ${formatQuantity(max, unit)}`;
  return `${range} with a unit (${unit === 'ms' ? 'ms, s, m, h, d' : 'KiB, MiB, GiB, Ki, Mi, Gi, kB, MB, GB'})`;
}
