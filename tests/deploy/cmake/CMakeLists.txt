# A project that uses the installed library.
cmake_minimum_required(VERSION 4.4)
project(user C)
set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
find_package(ringbus 0.1 REQUIRED)
add_executable(program ../program.c)
target_link_libraries(program PRIVATE ringbus::ringbus)
