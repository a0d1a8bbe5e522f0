/* page.c - the dashboard as one page, so that a browser needs no further request for it.
 *
 * Debian's ccache overlooks changes of embedded files, unless it has to preprocess. This word makes it do so: __TIME__
 */
#include "server/monitor/docs.h"

static const uint8_t dashboard_page[] = {
#embed "page/head.html" suffix(, )
#embed "page/style.css" suffix(, )
#embed "page/body.html" suffix(, )
#embed "page/widgets.js" suffix(, )
#embed "page/patch.js" suffix(, )
#embed "page/cluster.js" suffix(, )
#embed "page/charts.js" suffix(, )
#embed "page/findings.js" suffix(, )
#embed "page/servers.js" suffix(, )
#embed "page/accounts.js" suffix(, )
#embed "page/views.js" suffix(, )
#embed "page/main.js" suffix(, )
#embed "page/end.html"
};

struct rb_slice rb_page_dashboard(void)
{
    return rb_slice_of(dashboard_page, sizeof(dashboard_page));
}
