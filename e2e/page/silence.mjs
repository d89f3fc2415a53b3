// The first request for the list of runs gets no answer. The page must say so, and then show the list.
import { browser, open } from './browser.mjs';

const page = await open('/ui/');
await page.getByText('The agent does not answer').waitFor();
await page.getByRole('link', { name: 'done' }).first().waitFor();
await browser.close();
