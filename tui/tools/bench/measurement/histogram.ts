import { Histogram as IntegerHistogram } from '../../../../protocol/util/histogram.js';

/** Records and reports latencies of up to 71 minutes in ms: exactly below 128 µs, and within 1.6 % above. */
export class LatencyHistogram extends IntegerHistogram {
  constructor() {
    super(1000, { stepBits: 6, offset: 0 });
  }

  get max_ms(): number {
    return this.quantile(1);
  }

  override record(ms: number): void {
    super.record(Math.round(ms * 1000));
  }
}
