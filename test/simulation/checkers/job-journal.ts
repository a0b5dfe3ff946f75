/**
 * Collects the requests, responses and deliveries of producers and workers from journal lines. The lines come from
 * memory, or from files that outlive their writers.
 */
import type { DeliveryRecord, JobHistory, ProduceRecord, WorkerAction } from './job-checker.js';

/** One journal line, which creates a row or adds fields to an existing row. */
export interface JobJournalLine {
  readonly table: 'product' | 'delivery' | 'word' | 'redrive' | 'limit';
  /** The key of the row, unique within its table. */
  readonly key: string;
  readonly fields: object;
}

/** The default fields of a request whose outcome was never recorded. */
const UNKNOWN_OUTCOME = { respondedAt: Number.POSITIVE_INFINITY, ending: 'unknown' } as const;

export class JobJournal {
  readonly #rows = new Map<JobJournalLine['table'], Map<string, object>>();

  add({ table, key, fields }: JobJournalLine): void {
    const rows = this.#rows.get(table) ?? new Map<string, object>();
    this.#rows.set(table, rows);
    const row = rows.get(key);
    if (row === undefined) rows.set(key, { ...fields });
    else Object.assign(row, fields);
  }

  /** The recorded history, as input for `checkJobHistory`. */
  get history(): Pick<JobHistory, 'produces' | 'deliveries' | 'actions' | 'redrives' | 'limits'> {
    const deliveries = this.#rows.get('delivery') as Map<string, DeliveryRecord> | undefined;
    const actions = this.#rowsOf<WorkerAction & { readonly delivery: string }>('word').map((action) => {
      const target = deliveries?.get(action.delivery);
      if (target === undefined) throw new Error(`a worker action refers to unknown delivery ${action.delivery}`);
      return { ...UNKNOWN_OUTCOME, ...action, target };
    });
    return {
      produces: this.#rowsOf<ProduceRecord>('product').map((produced) => ({ ...UNKNOWN_OUTCOME, ...produced })),
      deliveries: [...(deliveries?.values() ?? [])],
      actions,
      redrives: this.#rowsOf('redrive'),
      limits: this.#rowsOf('limit'),
    };
  }

  #rowsOf<Row>(table: JobJournalLine['table']): Row[] {
    return [...(this.#rows.get(table)?.values() ?? [])] as Row[];
  }
}
