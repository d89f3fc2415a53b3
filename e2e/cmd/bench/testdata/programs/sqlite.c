// Fills, indexes and groups a table of a million rows in memory, if its argument is 1.
#include <sqlite3.h>
#include <stdlib.h>

int main(int argc, char **argv) {
	sqlite3 *db;
	char *script = sqlite3_mprintf(
	    "create table sales as with recursive n(i) as (select 1 union all select i + 1 from n where i < %d)"
	    "  select i, 'shop' || (i * 7919 %% 10007) as shop, i * 31 %% 1000 as amount from n;"
	    "create index by_shop on sales(shop, amount);"
	    "select shop, sum(amount), count(distinct amount) from sales group by shop order by 2;",
	    1000000 * atoi(argv[1]));
	return sqlite3_open(":memory:", &db) || sqlite3_exec(db, script, NULL, NULL, NULL);
}
