/** The release suite `drills`: runs every included drill on three and on five real nodes. */
import { INCLUDED_DRILLS } from '../../tui/commands/definitions/batches.js';
import { describeIncludedDrill } from '../support/tui/drill-cases.js';

for (const nodes of [3, 5]) for (const name of Object.keys(INCLUDED_DRILLS)) describeIncludedDrill(name, nodes);
