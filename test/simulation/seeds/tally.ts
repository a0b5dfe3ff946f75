/** Sums the results of seeds, and formats the totals. */
import { FAULT_LABELS } from '../faults/fault-labels.js';
import type { SeedOutcome } from './seed-pool.js';

const MS_PER_HOUR = 3_600_000;

/** A run tolerates this share of inconclusive seeds, and a few more by chance. */
const INCONCLUSIVE_SHARE_MAX = 1 / 50;
const INCONCLUSIVE_BY_CHANCE_MAX = 2;
/** Keeps a run of very few seeds from passing although most of them prove nothing. */
const SMALL_RUN_SHARE_MAX = 1 / 5;

/** Totals of a set of seeds. Inconclusive (`void`) and failed seeds are counted, but excluded from the other sums. */
export interface SeedTotals {
  readonly seeds: number;
  readonly void: number;
  readonly failed: readonly { readonly seed: number; readonly promise: string }[];
  readonly simulated_hours: number;
  readonly commands: number;
  readonly succeeded: number;
  readonly faults: Readonly<Record<string, number>>;
}

export class SeedTally {
  readonly #failedSeeds: { seed: number; promise: string }[] = [];
  readonly #faultCounts = new Map<string, number>();
  #seedCount = 0;
  #inconclusiveCount = 0;
  #simulated_ms = 0;
  #commandCount = 0;
  #successCount = 0;

  add(outcome: SeedOutcome): void {
    this.#seedCount++;
    if (outcome.broken !== null) this.#failedSeeds.push({ seed: outcome.seed, promise: outcome.broken.promise });
    if (outcome.void) this.#inconclusiveCount++;
    if (outcome.broken !== null || outcome.void) return;
    this.#simulated_ms += outcome.simulated_ms;
    this.#commandCount += outcome.commands;
    this.#successCount += outcome.succeeded;
    for (const [fault, count] of outcome.faults)
      this.#faultCounts.set(fault, (this.#faultCounts.get(fault) ?? 0) + count);
  }

  get totals(): SeedTotals {
    return {
      seeds: this.#seedCount,
      void: this.#inconclusiveCount,
      failed: [...this.#failedSeeds].sort((a, b) => a.seed - b.seed),
      simulated_hours: this.#simulated_ms / MS_PER_HOUR,
      commands: this.#commandCount,
      succeeded: this.#successCount,
      faults: Object.fromEntries([...this.#faultCounts].sort(([a], [b]) => (a < b ? -1 : 1))),
    };
  }
}

/** Returns how many of a workload's seeds can be inconclusive. With more, the run proves too little about it. */
export function maxInconclusive(seeds: number): number {
  return Math.floor(Math.min(seeds * SMALL_RUN_SHARE_MAX, seeds * INCONCLUSIVE_SHARE_MAX + INCONCLUSIVE_BY_CHANCE_MAX));
}

/** Adds up the totals of several runs. */
export function sumTotals(all: readonly SeedTotals[]): SeedTotals {
  const faults: Record<string, number> = {};
  for (const totals of all)
    for (const [fault, count] of Object.entries(totals.faults)) faults[fault] = (faults[fault] ?? 0) + count;
  const add = (select: (totals: SeedTotals) => number) => all.reduce((total, totals) => total + select(totals), 0);
  return {
    seeds: add(({ seeds }) => seeds),
    void: add((totals) => totals.void),
    failed: all.flatMap(({ failed }) => failed),
    simulated_hours: add(({ simulated_hours }) => simulated_hours),
    commands: add(({ commands }) => commands),
    succeeded: add(({ succeeded }) => succeeded),
    faults: Object.fromEntries(Object.entries(faults).sort(([a], [b]) => (a < b ? -1 : 1))),
  };
}

/** Formats the totals as human-readable lines. */
export function formatTotals(totals: SeedTotals): string[] {
  const { seeds, failed, simulated_hours, commands, succeeded, faults } = totals;
  const rows = Object.entries(faults).map(([name, count]) => [FAULT_LABELS[name] ?? name, count] as const);
  const width = Math.max(0, ...rows.map(([label]) => label.length));
  return [
    `${formatNumber(seeds)} seeds, ${totals.void} inconclusive, ${failed.length} failed`,
    `${simulated_hours.toFixed(1)} simulated hours, ${formatNumber(commands)} commands checked, ${formatNumber(succeeded)} succeeded`,
    'faults and events:',
    ...rows.sort().map(([label, count]) => `  ${label.padEnd(width)} ${formatNumber(count).padStart(12)}`),
  ];
}

function formatNumber(value: number): string {
  return value.toLocaleString('en');
}
