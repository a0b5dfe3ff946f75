/** A sample trace report for tests of rendering and export. */
import type { TraceReport } from '../../../protocol/client/types.js';

/** An 11 ms call through the leader n1 that mostly waits for the disk of n2. */
export const SAMPLE_TRACE: TraceReport = {
  text: '11 ms, 7 of them waiting for the disk of n2',
  spans: [
    { where: 'client', what: 'way', who: 'n1', at_us: 0, us: 500, waited: true },
    { where: 'n1', what: 'work', who: null, at_us: 500, us: 500, waited: true },
    { where: 'n1', what: 'way', who: 'n2', at_us: 1000, us: 1000, waited: true },
    { where: 'n1', what: 'disk', who: null, at_us: 1000, us: 9000, waited: false },
    { where: 'n2', what: 'disk', who: null, at_us: 2000, us: 7000, waited: true },
    { where: 'n1', what: 'way', who: 'n2', at_us: 9000, us: 1000, waited: true },
    { where: 'n1', what: 'work', who: null, at_us: 10_000, us: 500, waited: true },
    { where: 'client', what: 'way', who: 'n1', at_us: 10_500, us: 500, waited: true },
  ],
};
