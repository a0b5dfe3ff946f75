/** Formats numbers, sizes and times for display: `4m 12s`, `3.2s`, `1,042`, `12:04:31`. */

/** Formats a duration with at most two units: `3.2s`, `4m 12s`. */
export function formatDuration(ms: number): string {
  const seconds = Math.max(0, ms) / 1000;
  if (seconds < 10) return `${(Math.floor(seconds * 10) / 10).toFixed(1)}s`;
  if (seconds < 60) return `${Math.floor(seconds)}s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes}m ${padTwoDigits(Math.floor(seconds) % 60)}s`;
  const hours = Math.floor(minutes / 60);
  if (hours < 48) return `${hours}h ${padTwoDigits(minutes % 60)}m`;
  return `${Math.floor(hours / 24)}d ${hours % 24}h`;
}

/** Formats an age in whole seconds, so that the displayed text changes only once per second. */
export function formatAge(ms: number): string {
  return ms < 10_000 ? `${Math.floor(Math.max(0, ms) / 1000)}s` : formatDuration(ms);
}

export function formatLatency(ms: number): string {
  if (ms < 10) return `${ms.toFixed(1)}ms`;
  return ms < 1000 ? `${Math.round(ms)}ms` : `${(ms / 1000).toFixed(1)}s`;
}

export function formatCount(value: number): string {
  return Math.round(value)
    .toString()
    .replace(/\B(?=(\d{3})+$)/g, ',');
}

export function formatCountOrDash(value: number | null): string {
  return value === null ? '-' : formatCount(value);
}

/** Formats a count in at most five characters: `212`, `1,042`, `12.4k`, `1.2M`. */
export function formatCompactCount(value: number): string {
  if (value < 10_000) return formatCount(value);
  return value < 999_950 ? `${(value / 1000).toFixed(value < 99_950 ? 1 : 0)}k` : `${(value / 1e6).toFixed(1)}M`;
}

export function formatRate(perSecond: number): string {
  if (perSecond < 0.05) return '0';
  if (perSecond < 10) return perSecond.toFixed(1);
  return perSecond < 10_000 ? formatCount(perSecond) : `${(perSecond / 1000).toFixed(1)}k`;
}

/** Formats a size in decimal units: `512 B`, `1.2 MB`. */
export function formatSize(bytes: number): string {
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  const exponent = Math.min(units.length - 1, Math.max(0, Math.floor(Math.log10(Math.max(1, bytes)) / 3)));
  const scaled = bytes / 1000 ** exponent;
  return `${exponent === 0 || scaled >= 100 ? Math.round(scaled) : scaled.toFixed(1)} ${units[exponent]}`;
}

export function pluralize(value: number, noun: string): string {
  return `${formatCount(value)} ${noun}${value === 1 ? '' : 's'}`;
}

export function formatTime(wall_ms: number): string {
  const date = new Date(wall_ms);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(padTwoDigits).join(':');
}

export function formatTimeWithMs(wall_ms: number): string {
  return `${formatTime(wall_ms)}.${String(Math.floor(wall_ms) % 1000).padStart(3, '0')}`;
}

function padTwoDigits(value: number): string {
  return String(value).padStart(2, '0');
}

/** True for a value that a table shows as a dash. */
export function isEmptyValue(value: unknown): boolean {
  return value === null || value === undefined || value === '' || (Array.isArray(value) && value.length === 0);
}

/** Shortens `text` to at most `length` UTF-16 units, and marks the cut with an ellipsis. */
export function truncate(text: string, length: number, ellipsis = '…'): string {
  return text.length > length ? `${text.slice(0, length - ellipsis.length)}${ellipsis}` : text;
}
