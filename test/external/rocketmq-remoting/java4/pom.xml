<?xml version="1.0" encoding="UTF-8"?>
<!-- The client for Java 4.9, for Driver.java. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>ledgermq</groupId>
    <artifactId>drivers</artifactId>
    <version>0</version>
    <relativePath>../../rocketmq-clients/parent-pom.xml</relativePath>
  </parent>
  <artifactId>remoting-driver-java4</artifactId>
  <dependencies>
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-client</artifactId>
      <version>4.9.8</version>
    </dependency>
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-acl</artifactId>
      <version>4.9.8</version>
    </dependency>
  </dependencies>
</project>
