/** The process of the steady-use test, whose heap holds nothing else. It sends its report to its parent. */
import { register } from 'node:module';

register('./scaled-constants.js', import.meta.url);
const { SteadyRun } = await import('./steady-run.js');
process.send?.(await new SteadyRun().run(), () => process.exit());
