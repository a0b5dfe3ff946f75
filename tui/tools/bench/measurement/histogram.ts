import { Histogram as IntegerHistogram } from '../../../../protocol/util/histogram.js';

/** A histogram of latencies in ms, up to 71 minutes. It is exact below 128 µs, and within 1.6 % above that. */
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
