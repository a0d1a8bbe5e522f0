# The part "costs" of the system suite runs it under callgrind.
if get_option('sanitizers') == 'none' and cc.has_header('valgrind/callgrind.h')
  executable('test_requests', 'test_requests.c', dependencies: [test_main, simulated_nodes], kwargs: quick_to_compile)
endif
